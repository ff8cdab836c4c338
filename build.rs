//! Sets the soname of the cdylib that cargo links, which is useful for LD_PRELOAD during
//! development. That library lacks symbol versions, which rustc cannot set, so the Makefile links
//! the one that is installed.

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    // A thread of the library may still run after dlclose(3).
    println!("cargo::rustc-cdylib-link-arg=-Wl,-soname,libsam.so.4,-z,nodelete");
}
