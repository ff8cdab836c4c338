//! Writes the C headers that cbindgen makes of `src/capi.rs` and `src/capi/corotypes.rs` to `include/corosync`
//! (`make header`). With `--check` it compares them with the files there instead.

use std::{env, error::Error, fs};

fn main() -> Result<(), Box<dyn Error>> {
    env::set_current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../.."))?;
    for (name, source) in [("sam", "src/capi.rs"), ("corotypes", "src/capi/corotypes.rs")] {
        let style = cbindgen::Config::from_file(format!("include/{name}.toml"))?;
        let mut text = Vec::new();
        cbindgen::Builder::new().with_src(source).with_config(style).generate()?.write(&mut text);
        let (path, text) = (format!("include/corosync/{name}.h"), polished(&String::from_utf8(text)?));
        match env::args().nth(1).as_deref() {
            None => fs::write(path, text)?,
            Some("--check") if fs::read_to_string(&path).is_ok_and(|committed| committed == text) => {}
            Some("--check") => return Err(format!("{path} is out of date: run `make header`").into()),
            Some(_) => return Err("usage: headers [--check]".into()),
        }
    }
    Ok(())
}

/// Makes cbindgen's text fit for C89 and C++98, and short.
fn polished(header: &str) -> String {
    let mut text: Vec<String> = Vec::new();
    let mut lines = header.lines().peekable();
    while let Some(line) = lines.next() {
        match line.trim() {
            // A section for Rust callers, always the last of its comment.
            "# Safety" => {
                while lines.next_if(|line| line.trim() != "*/").is_some() {}
                text.pop();
            }
            // One line of comment needs no three.
            "*/" if text.len() > 1 && text[text.len() - 2].trim() == "/*" => {
                let comment = text.pop().unwrap_or_default();
                let open = text.pop().unwrap_or_default();
                text.push(format!("{open} {} */", comment.trim()));
            }
            // C89 knows no such comments, not even in what the preprocessor skips.
            line if line.contains("// ") => {
                text.push(line.split("// ").next().unwrap_or_default().trim_end().to_owned());
            }
            _ => {
                // No comma behind the last value of an enum.
                if let Some(last) = text.last_mut().filter(|_| line.starts_with('}')) {
                    last.truncate(last.trim_end_matches(',').len());
                }
                text.push(line.to_owned());
            }
        }
    }
    text.dedup_by(|line, before| line.is_empty() && before.is_empty());
    text.join("\n") + "\n"
}
