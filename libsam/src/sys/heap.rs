//! An allocator for programs that contain this library and nothing else in Rust: blocks of its own first, then the heap of
//! the process. So a supervisor lives on if the heap that it has inherited from a program in C is full or damaged.

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::UnsafeCell;
use std::sync::atomic::{AtomicU64, Ordering};

use crate::error::{Error, Result};

/// The size and the number of the blocks of each class: for most values, for log lines, and for lists of the supervisor.
const CLASSES: [(usize, usize); 4] = [(128, 16), (512, 64), (2048, 32), (16_384, 16)];
const BYTES: usize = 128 * 16 + 512 * 64 + 2048 * 32 + 16_384 * 16;

/// The allocator. What it writes most lies together, because each page that is written after a fork has to be copied.
#[repr(C)]
pub struct Heap {
    /// A word for each class, with a bit for each block that is in use.
    used: [AtomicU64; CLASSES.len()],
    memory: Memory,
}

#[repr(align(64))]
struct Memory(UnsafeCell<[u8; BYTES]>);

// SAFETY: the thread that sets the bit of a block uses the block alone, until it clears the bit.
unsafe impl Sync for Heap {}

#[allow(clippy::new_without_default)] // it is for a static variable
impl Heap {
    pub const fn new() -> Heap {
        Heap { used: [const { AtomicU64::new(0) }; 4], memory: Memory(UnsafeCell::new([0; BYTES])) }
    }
}

// SAFETY: alloc() returns a block that no other allocation has, and that is large enough and aligned, or memory of the
// system's allocator. dealloc() gives memory back to where it came from, which the address tells.
unsafe impl GlobalAlloc for Heap {
    #[inline(never)] // a call of it is shorter
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        let mut start = self.memory.0.get().cast::<u8>();
        for ((size, count), used) in CLASSES.into_iter().zip(&self.used) {
            let fits = layout.size() <= size && layout.align() <= align_of::<Memory>();
            let take = |used: u64| (fits && used.trailing_ones() < count as u32).then(|| used | (used + 1));
            if let Ok(before) = used.fetch_update(Ordering::Acquire, Ordering::Relaxed, take) {
                return start.wrapping_add(before.trailing_ones() as usize * size);
            }
            start = start.wrapping_add(size * count);
        }
        // SAFETY: the caller's promises are the same.
        unsafe { System.alloc(layout) }
    }

    #[inline(never)]
    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        let mut offset = block.addr().wrapping_sub(self.memory.0.get().addr());
        for ((size, count), used) in CLASSES.into_iter().zip(&self.used) {
            if offset < size * count {
                used.fetch_and(!(1 << (offset / size)), Ordering::Release);
                return;
            }
            offset -= size * count;
        }
        // SAFETY: as above.
        unsafe { System.dealloc(block, layout) };
    }
}

/// Returns an empty list with memory for `count` items.
///
/// # Errors
/// There is not enough memory.
pub fn reserve<T>(count: usize) -> Result<Vec<T>> {
    let mut list = Vec::new();
    list.try_reserve_exact(count).map_err(|_| Error::System(libc::ENOMEM))?;
    Ok(list)
}

/// Collects items in a list. If memory runs out, the rest is left out, where std's collect() would end the process.
pub fn gather<T>(items: impl Iterator<Item = T>) -> Vec<T> {
    let mut gathered = Vec::new();
    for item in items {
        if gathered.try_reserve(1).is_err() {
            break;
        }
        gathered.push(item);
    }
    gathered
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_allocation_has_a_block_of_its_own_that_fits_and_is_free_again_afterwards() {
        static HEAP: Heap = Heap::new();
        let heap = &HEAP;
        let sizes = [1, 128, 129, 2048, 2049, 16_384, 16_385].into_iter().cycle().take(700);
        let mut blocks: Vec<(usize, Layout)> = vec![];
        for size in sizes {
            let layout = Layout::from_size_align(size, 64).unwrap();
            // SAFETY: the layout has a size.
            let start = unsafe { heap.alloc(layout) } as usize;
            assert_eq!(start % 64, 0);
            let overlaps = |(other, other_layout): &(usize, Layout)| {
                start < other + other_layout.size() && *other < start + size
            };
            assert!(start != 0 && !blocks.iter().any(overlaps), "{size} bytes");
            blocks.push((start, layout));
        }
        let used =
            |heap: &Heap| heap.used.each_ref().map(|used| used.load(Ordering::Relaxed).count_ones() as usize);
        assert_eq!(used(heap), CLASSES.map(|(_, count)| count));
        assert_eq!(CLASSES.iter().map(|(size, count)| size * count).sum::<usize>(), BYTES);
        for (block, layout) in blocks {
            // SAFETY: allocated above, with this layout.
            unsafe { heap.dealloc(block as *mut u8, layout) };
        }
        assert_eq!(used(heap), [0; 4]);
    }
}
