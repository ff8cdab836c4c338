//! An allocator for programs that contain this library and nothing else in Rust: blocks of its own first, then the heap of
//! the process. So a supervisor lives on if the heap that it has inherited from a program in C is full or damaged.

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::UnsafeCell;
use std::sync::atomic::{AtomicU64, Ordering};

use crate::error::{Error, Result};

/// The number of arenas. Each has 64 blocks, and an allocation takes the first free run of blocks that is long enough.
const ARENAS: usize = 4;
const BYTES: usize = 64 * (block_size(0) + block_size(1) + block_size(2) + block_size(3));

const fn block_size(arena: usize) -> usize {
    64 << (2 * arena)
}

/// The allocator. It packs allocations closely, because each page that is written after a fork has to be copied.
#[repr(C)]
pub struct Heap {
    /// A word for each arena, with a bit for each block that is in use.
    used: [AtomicU64; ARENAS],
    memory: Memory,
}

#[repr(align(64))]
struct Memory(UnsafeCell<[u8; BYTES]>);

// SAFETY: the thread that sets the bit of a block uses the block alone, until it clears the bit.
unsafe impl Sync for Heap {}

#[allow(clippy::new_without_default)] // it is for a static variable
impl Heap {
    pub const fn new() -> Heap {
        Heap {
            used: [const { AtomicU64::new(0) }; ARENAS],
            memory: Memory(UnsafeCell::new([0; BYTES])),
        }
    }
}

// SAFETY: alloc() returns a block that no other allocation has, and that is large enough and aligned, or memory of the
// system's allocator. dealloc() gives memory back to where it came from, which the address tells.
unsafe impl GlobalAlloc for Heap {
    #[inline(never)] // a call of it is shorter
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        let mut start = self.memory.0.get().cast::<u8>();
        for (size, used) in (0..ARENAS).map(block_size).zip(&self.used) {
            let (blocks, mut first) = (layout.size().div_ceil(size), 0);
            let take = |used: u64| {
                first =
                    (0..=64_usize.checked_sub(blocks)?).find(|&at| used & bits(at, blocks) == 0)?;
                (layout.align() <= align_of::<Memory>()).then(|| used | bits(first, blocks))
            };
            if used
                .fetch_update(Ordering::Acquire, Ordering::Relaxed, take)
                .is_ok()
            {
                return start.wrapping_add(first * size);
            }
            start = start.wrapping_add(64 * size);
        }
        // SAFETY: the caller's promises are the same.
        unsafe { System.alloc(layout) }
    }

    #[inline(never)]
    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        let mut offset = block.addr().wrapping_sub(self.memory.0.get().addr());
        for (size, used) in (0..ARENAS).map(block_size).zip(&self.used) {
            if offset < 64 * size {
                used.fetch_and(
                    !bits(offset / size, layout.size().div_ceil(size)),
                    Ordering::Release,
                );
                return;
            }
            offset -= 64 * size;
        }
        // SAFETY: as above.
        unsafe { System.dealloc(block, layout) };
    }
}

/// Returns the bits of a run of 1 to 64 blocks.
fn bits(first: usize, blocks: usize) -> u64 {
    (u64::MAX >> (64 - blocks)) << first
}

/// Returns an empty list with memory for `count` items.
///
/// # Errors
/// There is not enough memory.
pub fn reserve<T>(count: usize) -> Result<Vec<T>> {
    let mut list = Vec::new();
    list.try_reserve_exact(count)
        .map_err(|_| Error::System(libc::ENOMEM))?;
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
        let sizes = [1, 64, 65, 2049, 8192, 16_385, 262_145]
            .into_iter()
            .cycle()
            .take(700);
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
        let used = |heap: &Heap| {
            heap.used
                .each_ref()
                .map(|used| used.load(Ordering::Relaxed).count_ones() as usize)
        };
        assert_eq!(used(heap), [64; 4]);
        for (block, layout) in blocks {
            // SAFETY: allocated above, with this layout.
            unsafe { heap.dealloc(block as *mut u8, layout) };
        }
        assert_eq!(used(heap), [0; 4]);
    }
}
