//! Writes the C headers that cbindgen makes of `src/capi.rs` and `src/capi/corotypes.rs` to `include/corosync`
//! (`make header`).

use std::{env, error::Error, fs};

fn main() -> Result<(), Box<dyn Error>> {
    Ok(headers()?
        .into_iter()
        .try_for_each(|(path, text)| fs::write(path, text))?)
}

/// Enters the folder of the sources. Returns the path and the text of each header.
fn headers() -> Result<Vec<(String, String)>, Box<dyn Error>> {
    env::set_current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../../.."))?;
    let generate = |(name, source)| {
        let style = cbindgen::Config::from_file(format!("include/{name}.toml"))?;
        let mut text = Vec::new();
        cbindgen::Builder::new()
            .with_src(source)
            .with_config(style)
            .generate()?
            .write(&mut text);
        Ok((
            format!("include/corosync/{name}.h"),
            polished(&String::from_utf8(text)?),
        ))
    };
    [
        ("sam", "src/capi.rs"),
        ("corotypes", "src/capi/corotypes.rs"),
    ]
    .into_iter()
    .map(generate)
    .collect()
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
                text.push(
                    line.split("// ")
                        .next()
                        .unwrap_or_default()
                        .trim_end()
                        .to_owned(),
                );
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

#[test]
fn committed_headers_are_the_generated_ones() {
    for (path, text) in headers().unwrap() {
        assert!(
            fs::read_to_string(&path).unwrap() == text,
            "{path} is out of date: run `make header`"
        );
    }
}
