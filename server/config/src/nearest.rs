//! Suggestion for a misspelt name.

/// Returns the most similar of `names`, if it differs by at most one edit per three letters.
pub(crate) fn nearest(
    written: &str,
    names: impl Iterator<Item = &'static str>,
) -> Option<&'static str> {
    let edits_max = (written.len() / 3).clamp(1, 4);
    names
        .filter(|name| name.len().abs_diff(written.len()) <= edits_max)
        .map(|name| (strsim::osa_distance(written, name), name))
        .filter(|(edits, _)| *edits <= edits_max)
        .min_by_key(|(edits, _)| *edits)
        .map(|(_, name)| name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_typo_gets_a_suggestion_and_an_unrelated_word_does_not() {
        let names = ["port", "bind", "maxmemory", "replica-priority"];
        let cases = [
            ("prot", Some("port")),
            ("prt", Some("port")),
            ("bnid", Some("bind")),
            ("max_memory", Some("maxmemory")),
            ("replica-prioritty", Some("replica-priority")),
            ("color", None),
            ("", None),
        ];
        for (written, expected) in cases {
            assert_eq!(nearest(written, names.into_iter()), expected, "{written}");
        }
    }
}
