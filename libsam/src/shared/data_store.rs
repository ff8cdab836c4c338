//! The data of `sam_data_store`, which survives the instance. There are two slots of memory, and one word that says
//! which slot holds the data and how many bytes there are. A store writes to the other slot, then changes the word. If
//! the instance dies before that, the earlier data is whole.
//!
//! Until `sam_register` the slots are private memory, so that a process which the program forks has data of its own.
//! Then they become memory files, which the supervisor and all its instances share.
//!
//! All signals are blocked while a slot is written or read. Large data is stored in parts, and signals arrive between
//! two parts, so that handlers can send heartbeats. If a handler or another thread stores meanwhile, the interrupted
//! store begins again and copies everything at once.
//!
//! When the data becomes much smaller, the kernel gets the unused memory back.

use std::mem;

use crate::error::{Error, Result};
use crate::sys::atomic::{AtomicU64, Ordering};
use crate::sys::ffi_buf::{InBuf, OutBuf};
use crate::sys::lock::{Lock, Locked};
use crate::sys::memory_file::MemoryFile;
use crate::sys::shared_page::SharedPage;

/// The number of bytes that a store copies before signals can arrive again. The copy takes less than 0.1 ms.
const PART: usize = 256 * 1024;

/// The number of bytes for which each slot has memory from `sam_register` on. Each instance has it mapped, so data that is this
/// small needs no descriptor. Many daemons close all that they do not know.
pub const SMALL: usize = 64 * 1024;

#[derive(Debug, Default)]
pub struct DataStore(Lock<Slots>);

impl DataStore {
    /// Takes the lock of the store, and blocks all signals. `sam_register` keeps the lock while it makes the memory
    /// shared, so that no store is lost.
    ///
    /// # Errors
    /// `WrongState` if this process has become a supervisor, which closes the lock.
    pub(crate) fn lock(&self) -> Result<Locked<'_, Slots>> {
        self.0.lock().ok_or(Error::WrongState)
    }

    /// Returns the number of stored bytes, or 0 if a hostile instance has written a size that the memory does not
    /// have.
    ///
    /// # Errors
    /// `WrongState` in a supervisor, and the errors of [`MemoryFile::reach`] except `Internal`.
    pub fn size(&self) -> Result<usize> {
        Ok(self.lock()?.readable()?.1)
    }

    /// Stores a copy of `data` in place of the earlier data. Empty `data` removes the earlier data.
    ///
    /// # Errors
    /// `TooBig` for `isize::MAX` bytes or more, `WrongState` in a supervisor, and the errors of
    /// [`MemoryFile::reserve`]. The earlier data is intact.
    pub fn store(&self, data: InBuf<'_>) -> Result<()> {
        if data.len() >= isize::MAX as usize {
            return Err(Error::TooBig);
        }
        if data.len() > PART && self.store_in_parts(data)? {
            return Ok(());
        }
        // A fault with all signals blocked would kill the process: the application's handler runs here.
        data.touch();
        let mut slots = self.lock()?;
        let (slot, _) = slots.begin(data.len())?;
        if data.len() > 0 {
            slots.files[slot].write(0, data)?;
        }
        slots.commit(slot, data.len());
        Ok(())
    }

    /// Stores large data part by part, so that signals can arrive between the parts. Returns `false` if a signal
    /// handler or another thread has stored something meanwhile. Then this store had no effect, and the caller has to
    /// begin again.
    fn store_in_parts(&self, data: InBuf<'_>) -> Result<bool> {
        let (slot, begun) = self.lock()?.begin(data.len())?;
        for start in (0..data.len()).step_by(PART) {
            let bytes = data.part(start..start + PART);
            bytes.touch();
            let slots = self.lock()?;
            if slots.begun != begun {
                return Ok(false);
            }
            slots.files[slot].write(start, bytes)?;
            if start + PART >= data.len() {
                slots.commit(slot, data.len());
            }
        }
        Ok(true)
    }

    /// Copies the stored data to the beginning of `room`. The rest of `room` does not change. All signals are blocked
    /// during the copy, because a signal handler could store other data.
    ///
    /// # Errors
    /// `InvalidArgument` if the data is larger than the room, and the errors of [`size`](DataStore::size). Nothing was
    /// copied in these cases.
    pub fn restore(&self, mut room: OutBuf<'_>) -> Result<()> {
        let size = self.size()?;
        if size <= room.len() {
            room.part(0..size).touch();
        }
        let slots = self.lock()?;
        let (file, size) = slots.readable()?;
        if size > room.len() {
            return Err(Error::InvalidArgument);
        }
        file.read(0, room.part(0..size))
    }

    pub fn to_vec(&self) -> Result<Vec<u8>> {
        let slots = self.lock()?;
        let (file, size) = slots.readable()?;
        let mut data = Vec::new();
        data.try_reserve_exact(size).map_err(|_| Error::NoMemory)?;
        data.resize(size, 0);
        file.read(0, data.as_mut_slice().into())?;
        Ok(data)
    }
}

#[derive(Debug, Default)]
pub struct Slots {
    /// The memory of the word that has the size of the data, and its slot in the lowest bit. So a store is complete with one
    /// write, and every word is valid. `None` until `sam_register`.
    pub header: Option<SharedPage>,
    /// That word until `sam_register`. A forked process gets a copy.
    private_word: AtomicU64,
    pub files: [MemoryFile; 2],
    /// `true` if another instance may have changed the memory since this process was forked. The next store then asks
    /// the kernel how much memory there is.
    may_have_changed: bool,
    /// The number of stores that this process has begun. It tells a store in several parts that another one has begun.
    begun: u64,
}

impl Slots {
    pub fn shared() -> Result<Slots> {
        let files = [
            MemoryFile::create(c"sam-data-0")?,
            MemoryFile::create(c"sam-data-1")?,
        ];
        // Where memory is short, the first store tries again.
        let _ = files.iter().try_for_each(|file| file.map_sparse(SMALL));
        Ok(Slots {
            header: Some(SharedPage::new()?),
            files,
            ..Slots::default()
        })
    }

    /// Makes shared memory with a copy of the data, for the instances. `self` does not change.
    pub fn share(&self) -> Result<Slots> {
        let copy = Slots::shared()?;
        let (file, size) = self.readable()?;
        if size > 0 {
            file.copy_to(&copy.files[0], size)?;
            copy.commit(0, size);
        }
        Ok(copy)
    }

    /// Replaces the memory of this process by the shared memory `slots`. Called in a new instance: earlier instances
    /// may have stored data there.
    pub fn adopt(&mut self, slots: &mut Slots) {
        // A store that is under way, by what a signal handler that registers has interrupted, begins again.
        self.begun += 1;
        self.may_have_changed = true;
        // Part by part, without a copy of all on the stack.
        mem::swap(&mut self.header, &mut slots.header);
        mem::swap(&mut self.files, &mut slots.files);
    }

    /// Removes the data, and gives its memory back to the kernel. Called in a new supervisor, which needs no data.
    pub fn clear(&self) {
        self.commit(0, 0);
        self.files.iter().for_each(|file| file.give_back(0));
    }

    fn word(&self) -> &AtomicU64 {
        self.header
            .as_ref()
            .map_or(&self.private_word, |page| &page.words()[0])
    }

    /// Returns the slot that holds the data, and the size of the data.
    fn committed(&self) -> (usize, usize) {
        let word = self.word().load(Ordering::Acquire);
        // No slot has usize::MAX bytes.
        (
            (word & 1) as usize,
            usize::try_from(word >> 1).unwrap_or(usize::MAX),
        )
    }

    /// Returns the memory that holds the data, and the size of the data, which this call makes readable. The size is 0 if a
    /// hostile instance has written a size that the memory does not have.
    fn readable(&self) -> Result<(&MemoryFile, usize)> {
        let (slot, size) = self.committed();
        match self.files[slot].reach(size) {
            Err(Error::Internal) => Ok((&self.files[slot], 0)),
            reached => reached.map(|()| (&self.files[slot], size)),
        }
    }

    /// Begins a store of `size` bytes: reserves memory in the slot that does not hold the data. Returns the number of
    /// that slot, and the number of this store.
    fn begin(&mut self, size: usize) -> Result<(usize, u64)> {
        if mem::take(&mut self.may_have_changed) {
            self.files.iter().for_each(MemoryFile::survey);
        }
        let slot = 1 - self.committed().0;
        self.begun += 1;
        self.files[slot].reserve(size)?;
        Ok((slot, self.begun))
    }

    /// Completes a store: one write makes `slot`, with `size` bytes, the slot that holds the data. Then gives back
    /// memory that is not needed any more.
    fn commit(&self, slot: usize, size: usize) {
        self.word()
            .store(((size as u64) << 1) | slot as u64, Ordering::Release);
        for (number, file) in self.files.iter().enumerate() {
            if file.is_wasteful(size) {
                file.give_back(if number == slot {
                    size.max(SMALL)
                } else {
                    SMALL
                });
            }
        }
    }
}

#[cfg(test)]
#[cfg(not(loom))]
mod tests {
    use super::*;
    use crate::sys::large_file::set_length;

    fn shared() -> DataStore {
        let store = DataStore::default();
        store.lock().unwrap().adopt(&mut Slots::shared().unwrap());
        store
    }

    fn store(store: &DataStore, data: &[u8]) -> Result<()> {
        store.store(data.into())
    }

    fn restore(store: &DataStore, room: usize) -> Result<Vec<u8>> {
        let mut data = vec![0xee; room];
        store.restore(data[..].as_mut().into())?;
        Ok(data)
    }

    fn set_word(store: &DataStore, word: u64) {
        store.lock().unwrap().word().store(word, Ordering::Relaxed);
    }

    #[test]
    fn the_last_store_is_what_is_restored() {
        for kept in [shared(), DataStore::default()] {
            assert_eq!(kept.size(), Ok(0));
            assert_eq!(
                restore(&kept, 3).unwrap(),
                [0xee; 3],
                "nothing stored, nothing written"
            );
            for data in [
                &b"one"[..],
                b"a longer second",
                b"3",
                &[9; 100_000],
                &[5; 3 * PART + 1],
                b"four",
            ] {
                store(&kept, data).unwrap();
                assert_eq!(kept.size(), Ok(data.len()));
                assert_eq!(kept.to_vec().unwrap(), data);
                assert_eq!(restore(&kept, data.len()).unwrap(), data);
                assert_eq!(restore(&kept, data.len() - 1), Err(Error::InvalidArgument));
            }
            store(&kept, b"").unwrap();
            assert_eq!(kept.size(), Ok(0));
        }
    }

    #[test]
    fn store_in_parts_is_complete_after_its_last_part() {
        let kept = shared();
        for length in [1, PART, PART + 1, 2 * PART] {
            let data = vec![7; length];
            assert_eq!(kept.store_in_parts(data[..].into()), Ok(true));
            assert_eq!(kept.to_vec().unwrap(), data);
        }
    }

    #[test]
    fn what_cannot_be_stored_leaves_what_was() {
        let kept = shared();
        store(&kept, b"precious").unwrap();
        for (size, error) in [
            (usize::MAX, Error::TooBig),
            (isize::MAX as usize, Error::TooBig),
            // A process of 32 bits may have the address space for these. The rows of tests/abi/codes.rs limit it.
            #[cfg(target_pointer_width = "64")]
            (isize::MAX as usize - 1, Error::NoMemory),
            #[cfg(target_pointer_width = "64")]
            (1 << 46, Error::NoMemory),
        ] {
            assert_eq!(
                kept.store(InBuf::pretended(size)),
                Err(error),
                "{size} bytes"
            );
            assert_eq!(restore(&kept, 8).unwrap(), b"precious");
        }
    }

    #[test]
    fn a_file_that_is_longer_than_its_memory_is_an_empty_store() {
        let kept = shared();
        set_length(
            &kept.lock().unwrap().files[0].file().unwrap().unwrap().0,
            1 << 40,
        )
        .unwrap();
        for size in [100_000, 1 << 30, 1 << 40] {
            set_word(&kept, size << 1);
            assert_eq!(kept.size(), Ok(0), "{size} bytes");
        }
        store(&kept, b"def").unwrap();
        assert_eq!(restore(&kept, 3).unwrap(), b"def");
    }

    #[test]
    fn a_header_that_lies_is_an_empty_store() {
        let kept = shared();
        store(&kept, b"abc").unwrap();
        for word in [u64::MAX, u64::MAX - 1, u64::MAX - 2, 1 << 40, 100_000 << 1] {
            set_word(&kept, word);
            assert_eq!(kept.size(), Ok(0), "word {word:x}");
            restore(&kept, 10).unwrap();
            store(&kept, b"def").unwrap();
            assert_eq!(restore(&kept, 3).unwrap(), b"def");
        }
    }

    #[test]
    fn data_before_sam_register_is_in_the_shared_store_and_as_before_if_that_is_dropped() {
        for size in [0, 5, 100_000] {
            let data = DataStore::default();
            store(&data, b"earlier").unwrap();
            store(&data, &vec![7; size]).unwrap();
            for _ in 0..2 {
                drop(data.lock().unwrap().share().unwrap());
            }
            assert_eq!(data.to_vec().unwrap(), vec![7; size]);
            let mut slots = data.lock().unwrap();
            let mut shared = slots.share().unwrap();
            slots.adopt(&mut shared);
            drop(slots);
            assert_eq!(data.to_vec().unwrap(), vec![7; size]);
            store(&data, b"later").unwrap();
            assert_eq!(data.to_vec().unwrap(), b"later");
        }
    }

    #[test]
    fn supervisor_has_no_data_and_refuses_stores() {
        let data = DataStore::default();
        store(&data, b"earlier").unwrap();
        let slots = data.lock().unwrap();
        slots.clear();
        assert!(!slots.files.iter().any(|file| file.reaches(1)));
        slots.close();
        assert_eq!(store(&data, b"later"), Err(Error::WrongState));
        assert_eq!(data.size(), Err(Error::WrongState));
    }

    /// A signal handler that runs between two parts of a store stores other data, or calls `sam_register`.
    #[test]
    fn store_or_registration_between_two_parts_is_noticed() {
        let large = vec![7; 2 * PART];
        for registers in [false, true] {
            let kept = shared();
            store(&kept, &large).unwrap();
            let (slot, begun) = kept.lock().unwrap().begin(large.len()).unwrap();
            assert_ne!(slot, kept.lock().unwrap().committed().0);
            if registers {
                let mut slots = kept.lock().unwrap();
                let mut shared = slots.share().unwrap();
                slots.adopt(&mut shared);
            } else {
                store(&kept, b"handler").unwrap();
            }
            assert_ne!(kept.lock().unwrap().begun, begun);
        }
    }

    /// Two threads store large data: each makes the other begin again. A third one restores.
    #[test]
    fn data_is_whole_whoever_stores_meanwhile() {
        const SIZE: usize = 3 * PART;
        let kept = shared();
        store(&kept, &[9; SIZE]).unwrap();
        std::thread::scope(|scope| {
            for value in [1, 2] {
                let kept = &kept;
                scope.spawn(move || (0..50).for_each(|_| store(kept, &[value; SIZE]).unwrap()));
            }
            for _ in 0..50 {
                let found = restore(&kept, SIZE).unwrap();
                assert!(found.iter().all(|byte| *byte == found[0]));
            }
        });
        let found = kept.to_vec().unwrap();
        assert!(found == [1; SIZE] || found == [2; SIZE]);
    }

    #[test]
    fn memory_is_given_back_when_the_data_becomes_small() {
        let kept = shared();
        let wasted = |size| {
            kept.lock()
                .unwrap()
                .files
                .iter()
                .filter(|file| file.is_wasteful(size))
                .count()
        };
        let large = vec![7; 1 << 20];
        for small in [&b""[..], b"small", &[3; 400_000]] {
            for _ in 0..2 {
                store(&kept, &large).unwrap();
            }
            assert_eq!((wasted(0), wasted(large.len())), (2, 0));
            store(&kept, small).unwrap();
            assert_eq!(wasted(small.len()), 0, "{} bytes", small.len());
            assert_eq!(restore(&kept, small.len()).unwrap(), small);
        }
    }
}
