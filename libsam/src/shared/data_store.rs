//! The data of `sam_data_store`, which outlives the instance.
//!
//! There are two slots, and a header word that records which slot is current and how many bytes it
//! holds. A store writes to the other slot and then updates the header. If the instance dies before
//! that, the previous data is intact.
//!
//! Only one process may store at a time, but others may read meanwhile. Each slot has a generation,
//! which changes before the slot does. A reader that finds it changed after its copy tries again.
//!
//! Until `sam_register`, the slots are private memory, so a process that the program forks gets its
//! own copy. After that they are memfds, shared by the supervisor and all its instances.
//!
//! All signals are blocked while a slot is written or read. Large data is stored in chunks, with
//! signals unblocked in between so that handlers can send heartbeats. If a handler or another
//! thread stores something in the meantime, the interrupted store starts over and copies everything
//! in one go.
//!
//! When the data shrinks considerably, the unused memory is returned to the kernel.

use std::mem;

use crate::error::{Error, Result};
use crate::sys::atomic::{AtomicU64, Ordering, fence};
use crate::sys::data_memory::DataMemory;
use crate::sys::ffi_buf::{InBuf, OutBuf};
use crate::sys::lock::{Lock, Locked};
use crate::sys::shared_page::SharedPage;

/// The number of bytes that a store copies before it unblocks signals. This takes less than 0.1 ms.
const CHUNK_SIZE: usize = 256 * 1024;

/// The number of bytes of each slot that `sam_register` maps in advance. Instances inherit the
/// mapping, so data up to this size needs no descriptor. That matters because many daemons close
/// all descriptors that they do not know.
pub const PREMAPPED_SIZE: usize = 64 * 1024;

#[derive(Debug, Default)]
pub struct DataStore(Lock<Slots>);

impl DataStore {
    /// Locks the store and blocks all signals. `sam_register` holds this lock while it moves the
    /// data to shared memory, so that no store is lost.
    ///
    /// # Errors
    /// `WrongState` if this process has become a supervisor, which closes the lock.
    pub(crate) fn lock(&self) -> Result<Locked<'_, Slots>> {
        self.0.lock().ok_or(Error::WrongState)
    }

    /// Returns the number of stored bytes, or 0 if a hostile instance has written an invalid size.
    ///
    /// # Errors
    /// `WrongState` in a supervisor, and the errors of [`DataMemory::ensure_mapped`] except
    /// `Internal`.
    pub fn size(&self) -> Result<usize> {
        Ok(self.lock()?.map_current()?.size)
    }

    /// Replaces the stored data with a copy of `data`, which may be empty.
    ///
    /// # Errors
    /// `TooBig` for `isize::MAX` bytes or more, `WrongState` in a supervisor, and the errors of
    /// [`DataMemory::reserve`]. The previous data is left intact.
    pub fn store(&self, data: InBuf<'_>) -> Result<()> {
        if data.len() >= isize::MAX as usize {
            return Err(Error::TooBig);
        }

        if data.len() > CHUNK_SIZE {
            let is_complete = self.store_in_chunks(data)?;
            if is_complete {
                return Ok(());
            }
            // Another store has interfered. Start over, and copy everything in one go.
        }

        // Trigger page faults now, while the application's SIGSEGV handler can still run. With all
        // signals blocked, such a fault would kill the process.
        data.touch_pages();

        let mut slots = self.lock()?;
        let slot = slots.begin(data.len())?.slot;
        if data.len() > 0 {
            slots.files[slot].write(0, data)?;
        }
        slots.commit(slot, data.len());
        Ok(())
    }

    /// Stores large data in chunks, with signals unblocked between them.
    ///
    /// Returns `false` if a signal handler or another thread has started a store in the meantime.
    /// This store then has no effect, and the caller must start over.
    fn store_in_chunks(&self, data: InBuf<'_>) -> Result<bool> {
        let pending = self.lock()?.begin(data.len())?;

        for start in (0..data.len()).step_by(CHUNK_SIZE) {
            let end = start + CHUNK_SIZE;
            let chunk = data.slice(start..end);
            chunk.touch_pages();

            let slots = self.lock()?;
            let was_overtaken = slots.sequence != pending.sequence;
            if was_overtaken {
                return Ok(false);
            }
            slots.files[pending.slot].write(start, chunk)?;

            let is_last_chunk = end >= data.len();
            if is_last_chunk {
                slots.commit(pending.slot, data.len());
            }
        }
        Ok(true)
    }

    /// Copies the stored data to the start of `buffer`, leaves the rest of it unchanged, and returns
    /// the size of the data. All signals are blocked during the copy, because a signal handler
    /// could store other data.
    ///
    /// # Errors
    /// `InvalidArgument` if `buffer` is too small, and the errors of [`size`](DataStore::size).
    /// Nothing is copied on error, unless another process has stored during the call. The error is
    /// then also `InvalidArgument` if the new data is shorter than what was copied already.
    pub fn restore(&self, mut buffer: OutBuf<'_>) -> Result<usize> {
        let mut copied = 0;
        loop {
            // As in `store`, trigger page faults before signals are blocked.
            let size = self.size()?;
            if size <= buffer.len() {
                buffer.slice(0..size).touch_pages();
            }

            // The size may have changed while the store was unlocked.
            let slots = self.lock()?;
            let record = slots.map_current()?;
            if record.size > buffer.len() || record.size < copied {
                return Err(Error::InvalidArgument);
            }

            slots.files[record.slot].read(0, buffer.slice(0..record.size))?;
            if slots.is_intact(record) {
                return Ok(record.size);
            }
            copied = record.size;
        }
    }

    /// Returns a copy of the stored data.
    pub fn to_vec(&self) -> Result<Vec<u8>> {
        loop {
            let slots = self.lock()?;
            let record = slots.map_current()?;

            let mut data = Vec::new();
            data.try_reserve_exact(record.size)
                .map_err(|_| Error::NoMemory)?;
            data.resize(record.size, 0);
            slots.files[record.slot].read(0, data.as_mut_slice().into())?;
            if slots.is_intact(record) {
                return Ok(data);
            }
        }
    }
}

/// The two slots and their header.
#[derive(Debug, Default)]
pub struct Slots {
    /// The page that holds the header word and the generations of the two slots, or `None` until
    /// `sam_register`.
    ///
    /// The lowest bit of the header word is the current slot, and the rest is the size of the
    /// data. A single write therefore commits a store, and every value can be decoded.
    pub header: Option<SharedPage>,
    /// Those three words until `sam_register`. A forked process gets its own copy.
    private_header: [AtomicU64; 3],
    pub files: [DataMemory; 2],
    /// `true` if another instance may have resized the files since this process was forked. The
    /// next store then asks the kernel for their sizes.
    may_have_changed: bool,
    /// Incremented whenever this process starts a store, so that a chunked store can detect that
    /// another one has overtaken it.
    sequence: u64,
}

/// The decoded header word.
#[derive(PartialEq, Eq)]
struct Header {
    /// The slot that holds the data.
    slot: usize,
    size: usize,
}

/// Data that was current at one moment.
#[derive(Clone, Copy)]
struct Record {
    slot: usize,
    size: usize,
    /// The generation of the slot at that moment.
    generation: u64,
}

/// A store that has reserved its memory but is not committed yet.
struct PendingStore {
    /// The slot to write to.
    slot: usize,
    /// The value of [`Slots::sequence`] for as long as no other store has started.
    sequence: u64,
}

impl Slots {
    /// Creates empty slots in shared memory.
    pub fn shared() -> Result<Slots> {
        let files = [
            DataMemory::create(c"sam-data-0")?,
            DataMemory::create(c"sam-data-1")?,
        ];

        for file in &files {
            if file.map_sparse(PREMAPPED_SIZE).is_err() {
                break; // memory is short, so leave it to the first store
            }
        }

        Ok(Slots {
            header: Some(SharedPage::new()?),
            files,
            ..Slots::default()
        })
    }

    /// Returns a copy of the data in shared memory, for the instances.
    pub fn share(&self) -> Result<Slots> {
        let copy = Slots::shared()?;
        let Record { slot, size, .. } = self.map_current()?;
        if size > 0 {
            self.files[slot].copy_to(&copy.files[0], size)?;
            copy.commit(0, size);
        }
        Ok(copy)
    }

    /// Switches this process to the shared `slots`. Called in a new instance, which may find the
    /// data of earlier instances there.
    pub fn adopt(&mut self, slots: &mut Slots) {
        // If `sam_register` was called from a signal handler that interrupted a store, make that
        // store start over.
        self.sequence += 1;
        self.may_have_changed = true;

        // Swap field by field, to avoid a copy of the whole struct on the stack.
        mem::swap(&mut self.header, &mut slots.header);
        mem::swap(&mut self.files, &mut slots.files);
    }

    /// Discards the data and frees its memory. Called in a new supervisor, which does not need it.
    pub fn clear(&self) {
        self.commit(0, 0); // slot 0 holds 0 bytes
        for file in &self.files {
            file.shrink_to(0);
        }
    }

    fn words(&self) -> &[AtomicU64] {
        match &self.header {
            Some(page) => page.words(),
            None => &self.private_header,
        }
    }

    fn header_word(&self) -> &AtomicU64 {
        &self.words()[0]
    }

    fn generation(&self, slot: usize) -> &AtomicU64 {
        &self.words()[1 + slot]
    }

    fn load_header(&self) -> Header {
        let word = self.header_word().load(Ordering::Acquire);
        Header {
            slot: (word & 1) as usize,
            // No slot has usize::MAX bytes, so an overflow is rejected like any other invalid size.
            size: usize::try_from(word >> 1).unwrap_or(usize::MAX),
        }
    }

    /// Maps the current data. Its size is 0 if a hostile instance has written one that exceeds the
    /// file's memory.
    fn map_current(&self) -> Result<Record> {
        loop {
            let record = self.current();
            match self.files[record.slot].ensure_mapped(record.size) {
                Ok(()) => return Ok(record),
                // Another process has stored less, and freed the memory.
                Err(Error::Internal) if !self.is_intact(record) => {}
                // The file has fewer bytes than the header claims.
                Err(Error::Internal) => return Ok(Record { size: 0, ..record }),
                Err(error) => return Err(error),
            }
        }
    }

    fn current(&self) -> Record {
        loop {
            let header = self.load_header();
            let generation = self.generation(header.slot).load(Ordering::Acquire);

            // If the slot is no longer current, the generation may be that of an unfinished store.
            if self.load_header() == header {
                return Record {
                    slot: header.slot,
                    size: header.size,
                    generation,
                };
            }
        }
    }

    /// Returns `true` if everything that has been read from the slot of `record` belongs to it.
    fn is_intact(&self, record: Record) -> bool {
        fence(Ordering::Acquire);
        self.generation(record.slot).load(Ordering::Relaxed) == record.generation
    }

    /// Tells the readers of `slot`, which must not be current, that its contents are about to change.
    fn invalidate(&self, slot: usize) {
        // There is only one writer, so this needs no atomic increment, which would be slower.
        let generation = self.generation(slot);
        let next = generation.load(Ordering::Relaxed).wrapping_add(1);
        generation.store(next, Ordering::Release);
        fence(Ordering::Release);
    }

    /// Starts a store by reserving `size` bytes in the slot that is not in use.
    fn begin(&mut self, size: usize) -> Result<PendingStore> {
        if self.may_have_changed {
            self.may_have_changed = false;
            self.files.iter().for_each(DataMemory::refresh_reserved);
        }

        let slot = 1 - self.load_header().slot;
        self.sequence += 1;
        self.invalidate(slot);
        self.files[slot].reserve(size)?;
        Ok(PendingStore {
            slot,
            sequence: self.sequence,
        })
    }

    /// Atomically makes the first `size` bytes of `slot` the current data, and then frees memory
    /// that is no longer needed.
    fn commit(&self, slot: usize, size: usize) {
        let word = ((size as u64) << 1) | slot as u64;
        self.header_word().store(word, Ordering::Release);

        for (index, file) in self.files.iter().enumerate() {
            if !file.is_oversized_for(size) {
                continue;
            }

            if index == slot {
                file.shrink_to(size.max(PREMAPPED_SIZE));
            } else {
                self.invalidate(index);
                file.shrink_to(PREMAPPED_SIZE);
            }
        }
    }
}

#[cfg(test)]
#[cfg(not(loom))]
mod tests {
    use super::*;
    use crate::sys::large_file::set_length;

    /// The initial content of a buffer, to show which bytes a restore has left alone.
    const FILLER: u8 = 0xee;

    fn shared_store() -> DataStore {
        let store = DataStore::default();
        store.lock().unwrap().adopt(&mut Slots::shared().unwrap());
        store
    }

    /// Moves the data to shared memory, as `sam_register` does.
    fn register(store: &DataStore) {
        let mut slots = store.lock().unwrap();
        let mut shared = slots.share().unwrap();
        slots.adopt(&mut shared);
    }

    /// Copies the data to shared memory and drops the copy, as a failed `sam_register` does.
    fn fail_to_register(store: &DataStore) {
        drop(store.lock().unwrap().share().unwrap());
    }

    fn save(store: &DataStore, data: &[u8]) -> Result<()> {
        store.store(data.into())
    }

    /// Restores into a buffer full of [`FILLER`], and returns the whole buffer.
    fn restore(store: &DataStore, buffer_size: usize) -> Result<Vec<u8>> {
        let mut buffer = vec![FILLER; buffer_size];
        store.restore(buffer.as_mut_slice().into())?;
        Ok(buffer)
    }

    /// Overwrites the header as a hostile instance could. `word` is `(size << 1) | slot`.
    fn forge_header(store: &DataStore, word: u64) {
        let slots = store.lock().unwrap();
        slots.header_word().store(word, Ordering::Relaxed);
    }

    fn count_oversized_slots(store: &DataStore, size: usize) -> usize {
        let slots = store.lock().unwrap();
        let files = slots.files.iter();
        files.filter(|file| file.is_oversized_for(size)).count()
    }

    #[test]
    fn restore_from_an_empty_store_leaves_the_buffer_unchanged() {
        for store in [shared_store(), DataStore::default()] {
            assert_eq!(store.size(), Ok(0));
            assert_eq!(restore(&store, 3).unwrap(), [FILLER; 3]);
        }
    }

    #[test]
    fn restore_returns_the_most_recent_data() {
        let samples = [
            &b"one"[..],
            b"a longer second",
            b"3",
            &[9; 100_000],            // more than PREMAPPED_SIZE
            &[5; 3 * CHUNK_SIZE + 1], // stored in chunks
            b"four",
        ];

        for store in [shared_store(), DataStore::default()] {
            for data in samples {
                save(&store, data).unwrap();

                assert_eq!(store.size(), Ok(data.len()));
                assert_eq!(store.to_vec().unwrap(), data);
                assert_eq!(restore(&store, data.len()).unwrap(), data);

                let too_small = data.len() - 1;
                assert_eq!(restore(&store, too_small), Err(Error::InvalidArgument));
            }

            // Storing nothing clears the store.
            save(&store, b"").unwrap();
            assert_eq!(store.size(), Ok(0));
        }
    }

    #[test]
    fn chunked_store_commits_after_its_last_chunk() {
        let store = shared_store();

        for length in [1, CHUNK_SIZE, CHUNK_SIZE + 1, 2 * CHUNK_SIZE] {
            let data = vec![7; length];

            let is_complete = store.store_in_chunks(data[..].into());

            assert_eq!(is_complete, Ok(true));
            assert_eq!(store.to_vec().unwrap(), data);
        }
    }

    #[test]
    fn failed_store_keeps_the_previous_data() {
        let store = shared_store();
        save(&store, b"precious").unwrap();

        for (size, error) in [
            (usize::MAX, Error::TooBig),
            (isize::MAX as usize, Error::TooBig),
            // A 32-bit process may have enough address space for isize::MAX - 1 bytes.
            // tests/abi/codes.rs covers that case by limiting the address space.
            #[cfg(target_pointer_width = "64")]
            (isize::MAX as usize - 1, Error::NoMemory),
            #[cfg(target_pointer_width = "64")]
            (1 << 46, Error::NoMemory), // 64 TiB
        ] {
            let result = store.store(InBuf::with_fake_length(size));

            assert_eq!(result, Err(error), "{size} bytes");
            assert_eq!(restore(&store, 8).unwrap(), b"precious");
        }
    }

    #[test]
    fn size_that_reaches_into_a_hole_counts_as_no_data() {
        let store = shared_store();

        // Extend the file of slot 0 to 1 TiB without allocating any memory.
        let slots = store.lock().unwrap();
        let memfd = slots.files[0].memfd().unwrap().unwrap();
        set_length(&memfd.fd, 1 << 40).unwrap();
        drop(slots);

        // Claim that slot 0 holds more than the premapped bytes, but no more than its length.
        for size in [100_000, 1 << 30, 1 << 40] {
            forge_header(&store, size << 1);
            assert_eq!(store.size(), Ok(0), "{size} bytes");
        }

        // The next store repairs the header.
        save(&store, b"def").unwrap();
        assert_eq!(restore(&store, 3).unwrap(), b"def");
    }

    #[test]
    fn forged_header_counts_as_no_data() {
        let store = shared_store();
        save(&store, b"abc").unwrap();

        // Each word claims more bytes than its slot holds. The lowest bit selects the slot.
        for word in [u64::MAX, u64::MAX - 1, u64::MAX - 2, 1 << 40, 100_000 << 1] {
            forge_header(&store, word);
            assert_eq!(store.size(), Ok(0), "word {word:x}");
            restore(&store, 10).unwrap();

            // The next store repairs the header.
            save(&store, b"def").unwrap();
            assert_eq!(restore(&store, 3).unwrap(), b"def");
        }
    }

    #[test]
    fn data_survives_both_failed_and_successful_registration() {
        // No data, a little, and more than `PREMAPPED_SIZE`.
        for size in [0, 5, 100_000] {
            let data = vec![7; size];
            let store = DataStore::default();

            // Fill both slots, so that copying the wrong one would show.
            save(&store, b"earlier").unwrap();
            save(&store, &data).unwrap();

            // A program may retry a failed registration, and fail again.
            fail_to_register(&store);
            fail_to_register(&store);
            assert_eq!(store.to_vec().unwrap(), data);

            register(&store);
            assert_eq!(store.to_vec().unwrap(), data);

            // The store still works in shared memory.
            save(&store, b"later").unwrap();
            assert_eq!(store.to_vec().unwrap(), b"later");
        }
    }

    #[test]
    fn supervisor_has_no_data_and_refuses_stores() {
        let store = DataStore::default();
        save(&store, b"earlier").unwrap();

        // A new supervisor clears the slots, which leaves not even their first byte mapped.
        let slots = store.lock().unwrap();
        slots.clear();
        assert!(!slots.files.iter().any(|file| file.is_mapped(1)));

        // It also keeps the lock closed.
        slots.close();
        assert_eq!(save(&store, b"later"), Err(Error::WrongState));
        assert_eq!(store.size(), Err(Error::WrongState));
    }

    /// Starts a chunked store, runs `handler` as if a signal had arrived between two chunks, and
    /// checks that the store is able to detect it.
    fn assert_interruption_is_detected(handler: fn(&DataStore)) {
        let store = shared_store();
        let large = vec![7; 2 * CHUNK_SIZE];
        save(&store, &large).unwrap();

        // Begin a second store, which must write to the slot that is not in use.
        let pending = store.lock().unwrap().begin(large.len()).unwrap();
        assert_ne!(pending.slot, store.lock().unwrap().load_header().slot);

        handler(&store);

        // `store_in_chunks` makes this comparison before each chunk.
        assert_ne!(store.lock().unwrap().sequence, pending.sequence);
    }

    #[test]
    fn store_between_two_chunks_is_detected() {
        assert_interruption_is_detected(|store| save(store, b"handler").unwrap());
    }

    #[test]
    fn registration_between_two_chunks_is_detected() {
        assert_interruption_is_detected(register);
    }

    /// Two threads store large data, each forcing the other to start over, while a third restores.
    #[test]
    fn concurrent_stores_never_produce_mixed_data() {
        const SIZE: usize = 3 * CHUNK_SIZE;
        const ROUNDS: usize = 50;
        let store = &shared_store();
        save(store, &[9; SIZE]).unwrap();

        std::thread::scope(|scope| {
            for value in [1, 2] {
                scope.spawn(move || {
                    for _ in 0..ROUNDS {
                        save(store, &[value; SIZE]).unwrap();
                    }
                });
            }

            for _ in 0..ROUNDS {
                // Each store repeats one byte, so differing bytes would mean a mix of two stores.
                let data = restore(store, SIZE).unwrap();
                assert!(data.iter().all(|byte| *byte == data[0]));
            }
        });

        let data = store.to_vec().unwrap();
        assert!(data == [1; SIZE] || data == [2; SIZE]);
    }

    #[test]
    fn record_is_intact_until_its_slot_is_reused_or_freed() {
        let large = vec![7; 1 << 20];

        for (later_stores, is_intact) in [
            (&[&large[..]][..], true),
            (&[&large[..], &large[..]], false),
            // Small data makes the store free the memory of both slots.
            (&[b"small"], false),
        ] {
            let store = shared_store();
            save(&store, &large).unwrap();
            let record = store.lock().unwrap().map_current().unwrap();

            for data in later_stores {
                save(&store, data).unwrap();
            }

            assert_eq!(store.lock().unwrap().is_intact(record), is_intact);
        }
    }

    #[test]
    fn memory_is_freed_when_the_data_shrinks() {
        let store = shared_store();
        let large = vec![7; 1 << 20];

        // Each of these is less than half of the large data.
        for small in [&b""[..], b"small", &[3; 400_000]] {
            // Fill both slots.
            save(&store, &large).unwrap();
            save(&store, &large).unwrap();

            // Both slots are now too large for empty data, but right for the large data.
            assert_eq!(count_oversized_slots(&store, 0), 2);
            assert_eq!(count_oversized_slots(&store, large.len()), 0);

            save(&store, small).unwrap();

            let size = small.len();
            assert_eq!(count_oversized_slots(&store, size), 0, "{size} bytes");
            assert_eq!(restore(&store, size).unwrap(), small);
        }
    }
}
