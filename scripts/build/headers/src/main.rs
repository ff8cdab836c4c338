//! Generates the C headers in `include/corosync` with cbindgen. Run it with `make header`.

use std::error::Error;
use std::path::PathBuf;
use std::{env, fs};

type Result<T> = std::result::Result<T, Box<dyn Error>>;

/// A generated header. All paths are relative to the root of the source tree.
struct Header {
    output: &'static str,
    rust_sources: &'static [&'static str],
    cbindgen_config: &'static str,
}

const HEADERS: [Header; 2] = [
    Header {
        output: "include/corosync/sam.h",
        rust_sources: &["src/capi.rs"],
        cbindgen_config: "include/sam.toml",
    },
    Header {
        output: "include/corosync/corotypes.h",
        rust_sources: &["libsam/src/error/code.rs", "src/capi/corotypes.rs"],
        cbindgen_config: "include/corotypes.toml",
    },
];

fn main() -> Result<()> {
    enter_source_root()?;
    for header in HEADERS {
        fs::write(header.output, generate(&header)?)?;
    }
    Ok(())
}

fn enter_source_root() -> Result<()> {
    // Read at run time, because checkouts that share a target directory also share this binary.
    let manifest_dir = env::var_os("CARGO_MANIFEST_DIR").ok_or("run this with `make header`")?;
    env::set_current_dir(PathBuf::from(manifest_dir).join("../../.."))?;
    Ok(())
}

/// Returns the text of a header.
fn generate(header: &Header) -> Result<String> {
    let config = cbindgen::Config::from_file(header.cbindgen_config)?;
    let mut builder = cbindgen::Builder::new().with_config(config);
    for source in header.rust_sources {
        builder = builder.with_src(source);
    }
    let bindings = builder.generate()?;

    let mut text = Vec::new();
    bindings.write(&mut text);
    Ok(tidy(&String::from_utf8(text)?))
}

/// Makes cbindgen's output valid C89 and C++98, and removes what only concerns Rust callers.
fn tidy(header: &str) -> String {
    let mut output: Vec<String> = Vec::new();
    let mut lines = header.lines().peekable();

    while let Some(line) = lines.next() {
        if line.trim() == "# Safety" {
            // This section is always the last in its comment. Drop the blank line before it too.
            while lines.next_if(|line| line.trim() != "*/").is_some() {}
            output.pop();
            continue;
        }

        if line.starts_with('}') {
            remove_trailing_comma(&mut output);
        }
        output.push(without_line_comment(line).to_owned());
        collapse_one_line_comment(&mut output);
    }

    output.dedup_by(|line, previous| line.is_empty() && previous.is_empty());
    output.join("\n") + "\n"
}

/// C89 does not allow a comma after the last enumerator.
fn remove_trailing_comma(output: &mut [String]) {
    if let Some(last) = output.last_mut() {
        last.truncate(last.trim_end_matches(',').len());
    }
}

/// C89 does not allow `//` comments, even in code that the preprocessor skips.
fn without_line_comment(line: &str) -> &str {
    match line.split_once("// ") {
        Some((code, _comment)) => code.trim_end(),
        None => line,
    }
}

/// If `output` ends in a comment with a single line of text, joins its three lines into one.
fn collapse_one_line_comment(output: &mut Vec<String>) {
    let [.., open, text, close] = output.as_slice() else {
        return;
    };
    if open.trim() != "/*" || close.trim() != "*/" {
        return;
    }

    let joined = format!("{open} {} */", text.trim());
    output.truncate(output.len() - 3);
    output.push(joined);
}

#[test]
fn committed_headers_are_the_generated_ones() {
    enter_source_root().unwrap();
    for header in HEADERS {
        let committed = fs::read_to_string(header.output).unwrap();
        assert!(
            committed == generate(&header).unwrap(),
            "{} is out of date: run `make header`",
            header.output
        );
    }
}
