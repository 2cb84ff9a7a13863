//! The commands that need no content of their keys.

use tandem_proto::CommandId;

/// Whether a command only looks at the type and expiry of its keys, or removes or replaces all of them. Their
/// [outlines](tandem_merge::Object::into_outline) are then enough.
#[inline]
pub fn needs_only_outlines(id: CommandId, args: &[&[u8]]) -> bool {
    use CommandId as Id;
    match id {
        Id::Del
        | Id::Unlink
        | Id::MSet
        | Id::MSetNx
        | Id::SetNx
        | Id::SetEx
        | Id::PSetEx
        | Id::Exists
        | Id::Touch
        | Id::Type
        | Id::Ttl
        | Id::PTtl
        | Id::ExpireTime
        | Id::PExpireTime => true,
        Id::Set => args.iter().skip(3).all(|word| is_plain_option(word)),
        Id::MSetEx => !args.iter().any(|it| it.eq_ignore_ascii_case(b"keepttl")),
        _ => false,
    }
}

/// Whether a word among the options of `SET` neither reads nor keeps anything of the old string.
fn is_plain_option(word: &[u8]) -> bool {
    let names: [&[u8]; 6] = [b"nx", b"xx", b"ex", b"px", b"exat", b"pxat"];
    word.iter().all(u8::is_ascii_digit) || names.iter().any(|it| word.eq_ignore_ascii_case(it))
}
