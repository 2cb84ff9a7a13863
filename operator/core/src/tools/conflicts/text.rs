//! Turns the bytes of a key or value into text that is safe for a terminal and hides nothing from its reader.

use icu_properties::props::{
    BinaryProperty as _, DefaultIgnorableCodePoint, EnumeratedProperty as _, GeneralCategory,
    GeneralCategoryGroup, GraphemeExtend,
};

const EMPTY_BRAILLE_PATTERN: char = '\u{2800}';

/// Returns the visible characters of UTF-8 as they are, and all other bytes as escapes. `redis-cli` reads the result
/// back between double quotes.
pub(super) fn escape(bytes: &[u8]) -> String {
    let mut text = String::new();
    for chunk in bytes.utf8_chunks() {
        let mut follows_letter = false;
        for character in chunk.valid().chars() {
            let is_shown = is_visible(character, follows_letter);
            if is_shown {
                text.push(character);
            } else {
                push_escaped(character.encode_utf8(&mut [0; 4]).as_bytes(), &mut text);
            }
            follows_letter = is_shown || character.is_ascii_alphabetic();
        }
        push_escaped(chunk.invalid(), &mut text);
    }
    text
}

fn push_escaped(bytes: &[u8], text: &mut String) {
    text.extend(bytes.escape_ascii().map(char::from));
}

/// Whether a character beyond ASCII has a shape. A combining mark counts only after a letter, because it would
/// otherwise change a quote or an escape.
fn is_visible(character: char, follows_letter: bool) -> bool {
    if character.is_ascii() || is_blank(character) {
        return false;
    }
    follows_letter || !GraphemeExtend::for_char(character)
}

/// Whether a character is drawn as nothing or as a space, or has no agreed shape.
fn is_blank(character: char) -> bool {
    let shapeless = GeneralCategoryGroup::Other.union(GeneralCategoryGroup::Separator);
    shapeless.contains(GeneralCategory::for_char(character))
        || DefaultIgnorableCodePoint::for_char(character)
        || character == EMPTY_BRAILLE_PATTERN
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_in_any_script_stays_as_it_is() {
        for text in ["größe:1", "订单:7", "заказ", "हिन्दी", "e\u{301}", "5 € 🛒"]
        {
            assert_eq!(escape(text.as_bytes()), text);
        }
    }

    #[test]
    fn invisible_characters_and_cut_ones_are_escaped() {
        let cases: [(&[u8], &str); 6] = [
            ("a\u{200b}b".as_bytes(), r"a\xe2\x80\x8bb"),
            ("a\u{a0}".as_bytes(), r"a\xc2\xa0"),
            ("a\u{3164}".as_bytes(), r"a\xe3\x85\xa4"),
            ("a\u{fe0f}".as_bytes(), r"a\xef\xb8\x8f"),
            ("\u{301}".as_bytes(), r"\xcc\x81"),
            (b"\xc3\xa4\xe8\xae", r"ä\xe8\xae"),
        ];
        for (bytes, wanted) in cases {
            assert_eq!(escape(bytes), wanted);
        }
    }
}
