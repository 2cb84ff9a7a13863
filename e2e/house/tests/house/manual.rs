//! All references of the manual resolve: links between pages, paths in source files, and citations of the rules of the
//! merge model.

#![expect(
    clippy::unwrap_used,
    reason = "a directory that cannot be read fails the test"
)]

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use tandem_house::root;

const MERGE_MODEL: &str = "docs/internals/merge-model.md";

/// Directories that are searched, in addition to the files at the top level.
const DIRECTORIES: [&str; 8] = [
    ".ci", "charts", "cli", "crds", "docs", "e2e", "operator", "server",
];

/// Directories that tools create.
const GENERATED: [&str; 4] = [".tandem", ".venv", "node_modules", "target"];

/// Returns the content of every text file, by its path from the root.
fn texts() -> BTreeMap<String, String> {
    let mut texts = BTreeMap::new();
    let mut open = vec![String::new()];
    while let Some(directory) = open.pop() {
        for entry in std::fs::read_dir(root().join(&directory)).unwrap() {
            let entry = entry.unwrap();
            let name = entry.file_name().into_string().unwrap();
            let path = format!("{directory}{name}");
            if entry.file_type().unwrap().is_dir() {
                let is_searched = !directory.is_empty() || DIRECTORIES.contains(&name.as_str());
                if is_searched && !GENERATED.contains(&name.as_str()) {
                    open.push(path + "/");
                }
            } else if let Ok(text) = std::fs::read_to_string(entry.path()) {
                texts.insert(path, text);
            }
        }
    }
    texts
}

fn has_extension(path: &str, extension: &str) -> bool {
    Path::new(path).extension() == Some(extension.as_ref())
}

/// Returns the anchors of a page's headings, as GitHub derives them.
fn anchors(page: &str) -> BTreeSet<String> {
    let prose = page.split("```").step_by(2).flat_map(str::lines);
    let anchor = |line: &str| -> String {
        let heading = line.trim_start_matches('#').trim().to_lowercase();
        let kept = heading
            .chars()
            .filter(|c| c.is_alphanumeric() || " -_".contains(*c));
        kept.map(|c| if c == ' ' { '-' } else { c }).collect()
    };
    let headings = prose.filter(|line| line.starts_with('#'));
    headings.map(anchor).collect()
}

/// Whether `file` exists and, unless `anchor` is empty, has that section.
fn resolves(file: &Path, anchor: &str) -> bool {
    if anchor.is_empty() {
        return file.exists();
    }
    std::fs::read_to_string(file).is_ok_and(|page| anchors(&page).contains(anchor))
}

/// Joins the comments of a Rust file into one text, without their slashes.
fn comments(source: &str) -> String {
    let lines = source
        .lines()
        .filter_map(|line| line.trim_start().strip_prefix("//"));
    let lines: Vec<&str> = lines
        .map(|line| line.trim_start_matches(['/', '!']).trim())
        .collect();
    lines.join(" ")
}

/// Numbers of the rules that a text cites, for example `rule 9`, `rules 3, 6 and 7` or `Rules 9 to 11`.
fn cited_rules(text: &str) -> BTreeSet<u32> {
    let mut numbers = BTreeSet::new();
    for part in text.to_ascii_lowercase().split("rule").skip(1) {
        let words = part.strip_prefix('s').unwrap_or(part).split_whitespace();
        let words = words.filter(|word| !["and", "to"].contains(word));
        let digits = words.map(|word| word.trim_end_matches(|c: char| !c.is_ascii_digit()));
        numbers.extend(digits.map_while(|word| word.parse::<u32>().ok()));
    }
    numbers
}

#[test]
fn citations_and_anchors_are_recognised() {
    let text =
        "/// (rules 9\n/// to 11): as rule 2 says.\n// Rules 3, 6 and 7. The ruler of 5 rules.\n";
    assert_eq!(
        Vec::from_iter(cited_rules(&comments(text))),
        [2, 3, 6, 7, 9, 11]
    );
    let page = "# A\n```\n# a comment\n```\n## Rule 9: `x`, or y\n";
    assert_eq!(Vec::from_iter(anchors(page)), ["a", "rule-9-x-or-y"]);
}

#[test]
fn links_lead_to_files_and_sections_that_exist() {
    let (mut links, mut broken) = (0, Vec::new());
    for (path, text) in texts().iter().filter(|(path, _)| has_extension(path, "md")) {
        let page = root().join(path);
        let targets = text.split("](").skip(1);
        let targets = targets.filter_map(|rest| rest.split(')').next());
        for target in targets.filter(|target| !target.contains("://")) {
            let (file, anchor) = target.split_once('#').unwrap_or((target, ""));
            let file = match file {
                "" => page.clone(),
                _ => page.with_file_name(file),
            };
            links += 1;
            if !resolves(&file, anchor) {
                broken.push(format!("{path} links to {target}"));
            }
        }
    }
    assert!(broken.is_empty(), "{broken:#?}");
    assert!(links > 100, "only {links} links were found");
}

#[test]
fn the_index_links_to_every_page() {
    let texts = texts();
    let index = &texts["docs/README.md"];
    let pages = texts.keys().filter_map(|path| path.strip_prefix("docs/"));
    let pages = pages.filter(|page| has_extension(page, "md") && *page != "README.md");
    let missing: Vec<&str> = pages
        .filter(|page| !index.contains(&format!("]({page})")))
        .collect();
    assert!(missing.is_empty(), "docs/README.md lacks {missing:#?}");
}

/// Covers comments, messages, help texts, definitions and charts. A page may be named by the end of its path.
#[test]
fn sources_name_pages_and_sections_that_exist() {
    let (pages, sources): (BTreeMap<_, _>, BTreeMap<_, _>) = texts()
        .into_iter()
        .partition(|(path, _)| has_extension(path, "md"));
    let (mut mentions, mut broken) = (0, Vec::new());
    for (path, source) in &sources {
        for word in source.split(|c: char| !c.is_alphanumeric() && !"/._-#".contains(c)) {
            let word = word.trim_start_matches(['.', '/']).trim_end_matches('.');
            let (name, anchor) = word.split_once('#').unwrap_or((word, ""));
            if !has_extension(name, "md") {
                continue;
            }
            mentions += 1;
            let mut named = pages.keys().filter(|page| Path::new(page).ends_with(name));
            if !named.any(|page| resolves(&root().join(page), anchor)) {
                broken.push(format!("{path} names {word}"));
            }
        }
    }
    assert!(broken.is_empty(), "{broken:#?}");
    assert!(mentions > 20, "only {mentions} mentions were found");
}

#[test]
fn comments_cite_rules_that_exist() {
    let texts = texts();
    let headings = texts[MERGE_MODEL].lines();
    let headings = headings.filter_map(|line| line.strip_prefix("## Rule ")?.split_once(':'));
    let rules: Vec<u32> = headings
        .map(|(number, _)| number.parse().unwrap())
        .collect();
    assert!(
        rules.iter().copied().eq(1..=rules.len() as u32),
        "the rules are not numbered consecutively: {rules:?}"
    );
    let (mut citations, mut broken) = (0, Vec::new());
    for (path, source) in texts.iter().filter(|(path, _)| has_extension(path, "rs")) {
        for rule in cited_rules(&comments(source)) {
            citations += 1;
            if !rules.contains(&rule) {
                broken.push(format!("{path} cites rule {rule}"));
            }
        }
    }
    assert!(broken.is_empty(), "{broken:#?}");
    assert!(citations > 20, "only {citations} citations were found");
}
