//! Comments cite rules of the merge model and documents that exist, and links between documents lead to
//! existing sections.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use super::files::{read, root};

/// Directories that are searched, with the top level of the workspace.
const DIRECTORIES: [&str; 6] = ["charts", "cli", "docs", "e2e", "operator", "server"];

/// Texts of all files with this extension, by their path from the root.
fn texts(extension: &str) -> BTreeMap<String, String> {
    let mut found = BTreeMap::new();
    let mut open = vec!["README.md".into(), "CHANGELOG.md".into()];
    open.extend(DIRECTORIES.map(String::from));
    while let Some(path) = open.pop() {
        let file = root().join(&path);
        if file.is_dir() {
            for entry in std::fs::read_dir(file).unwrap() {
                let name = entry.unwrap().file_name().into_string().unwrap();
                open.push(format!("{path}/{name}"));
            }
        } else if Path::new(&path)
            .extension()
            .is_some_and(|found| found == extension)
        {
            let text = read(&path);
            found.insert(path, text);
        }
    }
    found
}

/// Comments of a Rust file as one text, each line without its marks.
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

/// Anchors of a document's headings, as GitHub derives them.
fn anchors(document: &str) -> BTreeSet<String> {
    let headings = document.lines().filter(|line| line.starts_with('#'));
    let anchor = |line: &str| -> String {
        let heading = line.trim_start_matches('#').trim().to_lowercase();
        let kept = heading
            .chars()
            .filter(|c| c.is_alphanumeric() || " -_".contains(*c));
        kept.map(|c| if c == ' ' { '-' } else { c }).collect()
    };
    headings.map(anchor).collect()
}

#[test]
fn citations_are_found_in_their_forms() {
    let text = "/// (MODEL.md, rules 9\n/// to 11): as rule 2 says.\n// Rules 3, 6 and 7. The ruler of 5 rules.\n";
    assert_eq!(
        Vec::from_iter(cited_rules(&comments(text))),
        [2, 3, 6, 7, 9, 11]
    );
    assert!(anchors("# A\n## Rule 9: `x`, or y\n").contains("rule-9-x-or-y"));
}

#[test]
fn comments_cite_rules_and_documents_that_exist() {
    let documents = texts("md");
    let headings = documents["docs/MODEL.md"].lines();
    let headings = headings.filter_map(|line| line.strip_prefix("## Rule ")?.split_once(':'));
    let rules: Vec<u32> = headings
        .map(|(number, _)| number.parse().unwrap())
        .collect();
    assert!(
        rules.iter().copied().eq(1..=rules.len() as u32),
        "{rules:?}"
    );
    let (mut cited, mut wrong) = (0, Vec::new());
    for (path, source) in texts("rs") {
        let comments = comments(&source);
        for rule in cited_rules(&comments) {
            cited += 1;
            if !rules.contains(&rule) {
                wrong.push(format!(
                    "{path} cites rule {rule}, which docs/MODEL.md does not have"
                ));
            }
        }
        let is_name = |c: char| c.is_alphanumeric() || "/._-".contains(c);
        for word in comments
            .split(|c| !is_name(c))
            .filter(|word| Path::new(word).extension().is_some_and(|end| end == "md"))
        {
            if !documents.keys().any(|path| Path::new(path).ends_with(word)) {
                wrong.push(format!("{path} cites {word}, which does not exist"));
            }
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
    assert!(cited > 20, "only {cited} citations were found");
}

#[test]
fn links_lead_to_sections_that_exist() {
    let documents = texts("md");
    let mut wrong = Vec::new();
    for (path, text) in &documents {
        let folder = root().join(path).parent().unwrap().to_owned();
        for target in text
            .split("](")
            .skip(1)
            .filter_map(|rest| rest.split(')').next())
        {
            let Some((file, section)) = target.split_once('#').filter(|_| !target.contains("://"))
            else {
                continue;
            };
            let linked = if file.is_empty() {
                text.clone()
            } else {
                std::fs::read_to_string(folder.join(file)).unwrap_or_default()
            };
            if !anchors(&linked).contains(section) {
                wrong.push(format!("{path} links to {target}"));
            }
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}
