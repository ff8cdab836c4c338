//! Pseudorandom numbers that are reproducible with the same seed and the same version of Rust.

use std::hash::{DefaultHasher, Hasher};

pub struct Random(DefaultHasher);

impl Random {
    /// Returns a generator whose sequence differs for each slot.
    pub fn new(seed: u64, slot: u64) -> Random {
        let mut hasher = DefaultHasher::new();
        hasher.write(format!("{seed} {slot}").as_bytes());
        Random(hasher)
    }

    /// Returns a number in `0..limit`.
    pub fn below(&mut self, limit: u64) -> u64 {
        self.0.write_u64(limit);
        self.0.finish() % limit
    }

    /// Returns one of the choices, all of which are equally likely.
    pub fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.below(choices.len() as u64) as usize]
    }

    /// Returns one of the choices, each of which comes with its weight.
    pub fn pick_weighted<T: Copy>(&mut self, choices: &[(T, usize)]) -> T {
        let mut tickets = Vec::new();
        for &(choice, weight) in choices {
            tickets.resize(tickets.len() + weight, choice);
        }
        self.pick(&tickets)
    }
}
