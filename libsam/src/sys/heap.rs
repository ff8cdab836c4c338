//! A global allocator that serves requests from static memory, and falls back to the C heap.
//!
//! The supervisor inherits the application's heap, which may be full or damaged. With this
//! allocator it does not depend on that heap. It is meant for programs in which this library is the
//! only Rust code.

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::UnsafeCell;
use std::sync::atomic::{AtomicU64, Ordering};

use crate::error::{Error, Result};

/// The number of arenas. An allocation takes consecutive blocks in the first one that has room.
const ARENAS: usize = 4;

/// An arena's bitmap is a single word.
const BLOCKS_PER_ARENA: usize = u64::BITS as usize;

/// The size of all arenas together.
const TOTAL_SIZE: usize = {
    let mut total = 0;
    let mut arena = 0;
    while arena < ARENAS {
        total += BLOCKS_PER_ARENA * block_size(arena);
        arena += 1;
    }
    total
};

/// Returns the block size of an arena: 64, 256, 1024 or 4096 bytes. Reading it from a table would
/// cost every new instance a page fault.
const fn block_size(arena: usize) -> usize {
    64 << (2 * arena)
}

/// The allocator. It packs allocations closely, because every page that is written after a fork has
/// to be copied.
#[repr(C)]
pub struct Heap {
    /// For each arena, a bitmap of the blocks that are in use.
    used: [AtomicU64; ARENAS],
    memory: Memory,
}

/// The arenas, one after the other. Every block size is a multiple of this alignment.
#[repr(align(64))]
struct Memory(UnsafeCell<[u8; TOTAL_SIZE]>);

// SAFETY: a block belongs to the thread that has set its bit, until the bit is cleared.
unsafe impl Sync for Heap {}

#[allow(clippy::new_without_default)] // a static needs a const fn
impl Heap {
    pub const fn new() -> Heap {
        Heap {
            used: [const { AtomicU64::new(0) }; ARENAS],
            memory: Memory(UnsafeCell::new([0; TOTAL_SIZE])),
        }
    }

    fn start(&self) -> *mut u8 {
        self.memory.0.get().cast()
    }

    /// Takes enough blocks for `size` bytes, and returns their offset in `memory`.
    fn take_blocks(&self, size: usize) -> Option<usize> {
        let mut arena_offset = 0;
        for (arena, used) in self.used.iter().enumerate() {
            let block_size = block_size(arena);
            if let Some(first) = take_run(used, size.div_ceil(block_size)) {
                return Some(arena_offset + first * block_size);
            }
            arena_offset += BLOCKS_PER_ARENA * block_size;
        }
        None
    }

    /// Frees the blocks that `take_blocks(size)` returned at `offset`.
    fn free_blocks(&self, mut offset: usize, size: usize) {
        for (arena, used) in self.used.iter().enumerate() {
            let block_size = block_size(arena);
            let arena_size = BLOCKS_PER_ARENA * block_size;
            if offset < arena_size {
                let run = run_mask(offset / block_size, size.div_ceil(block_size));
                used.fetch_and(!run, Ordering::Release);
                return;
            }
            offset -= arena_size;
        }
    }
}

// SAFETY: `alloc` returns either blocks that are large enough, aligned and used by nobody else, or
// memory of the system allocator. `dealloc` tells the two apart by their address.
unsafe impl GlobalAlloc for Heap {
    #[inline(never)] // keeps the library small
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        if layout.align() <= align_of::<Memory>() {
            if let Some(offset) = self.take_blocks(layout.size()) {
                return self.start().wrapping_add(offset);
            }
        }

        // SAFETY: our caller guarantees what `System.alloc` requires.
        unsafe { System.alloc(layout) }
    }

    #[inline(never)]
    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        // An address below the arenas wraps around to a large offset.
        let offset = pointer.addr().wrapping_sub(self.start().addr());
        if offset < TOTAL_SIZE {
            self.free_blocks(offset, layout.size());
        } else {
            // SAFETY: the memory is not ours, so `alloc` got it from `System` with this layout.
            unsafe { System.dealloc(pointer, layout) };
        }
    }
}

/// Marks the first run of `length` free blocks in `bitmap` as used, and returns where it begins.
fn take_run(bitmap: &AtomicU64, length: usize) -> Option<usize> {
    let last_start = BLOCKS_PER_ARENA.checked_sub(length)?;

    let mut used = bitmap.load(Ordering::Relaxed);
    loop {
        let first = (0..=last_start).find(|&first| used & run_mask(first, length) == 0)?;
        let taken = used | run_mask(first, length);
        match bitmap.compare_exchange_weak(used, taken, Ordering::Acquire, Ordering::Relaxed) {
            Ok(_) => return Some(first),
            Err(current) => used = current,
        }
    }
}

/// Returns the bits of a run of 1 to 64 blocks.
fn run_mask(first: usize, length: usize) -> u64 {
    (u64::MAX >> (BLOCKS_PER_ARENA - length)) << first
}

/// Like `Vec::with_capacity`, but returns an error instead of aborting.
///
/// # Errors
/// There is not enough memory.
pub fn reserve<T>(count: usize) -> Result<Vec<T>> {
    let mut list = Vec::new();
    list.try_reserve_exact(count)
        .map_err(|_| Error::System(libc::ENOMEM))?;
    Ok(list)
}

/// Like `Iterator::collect`, but drops the remaining items instead of aborting if memory runs out.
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

    fn used_blocks_per_arena(heap: &Heap) -> [u32; 4] {
        let bitmaps = heap.used.each_ref();
        bitmaps.map(|bitmap| bitmap.load(Ordering::Relaxed).count_ones())
    }

    #[test]
    fn allocations_are_aligned_and_disjoint_and_can_all_be_freed() {
        static HEAP: Heap = Heap::new();

        // The sizes range from part of one block to more than the largest arena. There are enough
        // allocations to fill every arena and spill over into the C heap.
        let sizes = [1, 64, 65, 2049, 8192, 16_385, 262_145].repeat(100);
        let mut allocations: Vec<(usize, Layout)> = Vec::new();
        for size in sizes {
            let layout = Layout::from_size_align(size, 64).unwrap();
            // SAFETY: the layout has a non-zero size.
            let start = unsafe { HEAP.alloc(layout) } as usize;

            assert_ne!(start, 0, "{size} bytes");
            assert_eq!(start % 64, 0);
            for &(other, other_layout) in &allocations {
                let is_disjoint = start >= other + other_layout.size() || other >= start + size;
                assert!(is_disjoint, "{size} bytes");
            }
            allocations.push((start, layout));
        }
        assert_eq!(used_blocks_per_arena(&HEAP), [BLOCKS_PER_ARENA as u32; 4]);

        for (start, layout) in allocations {
            // SAFETY: the memory was allocated above with this layout.
            unsafe { HEAP.dealloc(start as *mut u8, layout) };
        }
        assert_eq!(used_blocks_per_arena(&HEAP), [0; 4]);
    }
}
