//! What programs are built against: return codes, headers, the ELF file, `libsam.a` and the files
//! that `make install` writes.

mod archive;
mod archive_linker;
pub mod codes;
mod elf;
mod headers;
mod install;
mod make;
mod packagers;
mod relink;

use crate::common::runner::Module;

pub fn modules() -> Vec<Module> {
    vec![
        archive::tests(),
        archive_linker::tests(),
        codes::tests(),
        elf::tests(),
        headers::tests(),
        install::tests(),
        packagers::tests(),
        relink::tests(),
    ]
}
