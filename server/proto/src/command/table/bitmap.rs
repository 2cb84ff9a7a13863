//! Commands on the bits of strings.

macro_rules! bitmap_commands {
    ($next:ident $($rest:tt)*) => { $next! { $($rest)* Bitmap {
        SetBit "setbit" 4 [WRITE DENYOOM] [at(1, ReadUpdate)]
            Data ShowsData []
            "2.2.0" "O(1), amortised"
            "key offset value"
            "Sets or clears a bit of a string, and returns its old value.",
        GetBit "getbit" 3 [READONLY FAST] [at(1, Read)]
            Data ShowsData []
            "2.2.0" "O(1)"
            "key offset"
            "Returns a bit of a string.",
        BitCount "bitcount" -2 [READONLY] [at(1, Read)]
            Data ShowsData []
            "2.6.0" "O(N) for N bytes in the range"
            "key [start [end [BYTE | BIT]]]"
            "Counts the bits of a string that are set.",
        BitPos "bitpos" -3 [READONLY] [at(1, Read)]
            Data ShowsData []
            "2.8.7" "O(N) for N bytes in the range"
            "key bit [start [end [BYTE | BIT]]]"
            "Returns the position of the first bit of a string that is set, or clear.",
        BitOp "bitop" -4 [WRITE DENYOOM] [at(2, Replace), from(3, Read)]
            Data ShowsData []
            "2.6.0" "O(N) for N bytes in all strings"
            "(AND | OR | XOR | NOT | DIFF | DIFF1 | ANDOR | ONE) destkey key..."
            "Combines the bits of strings, and stores the result.",
        BitField "bitfield" -2 [WRITE DENYOOM] [at(1, ReadUpdate)]
            Data ShowsData []
            "3.2.0" "O(M) for M integers, amortised"
            "key [GET encoding offset | [OVERFLOW (WRAP | SAT | FAIL)] (SET encoding offset value \
             | INCRBY encoding offset increment)]..."
            "Reads and changes integers of any width in a string.",
        BitFieldRo "bitfield_ro" -2 [READONLY FAST] [at(1, Read)]
            Data ShowsData []
            "6.0.0" "O(M) for M integers"
            "key [GET encoding offset]..."
            "Reads integers of any width in a string.",
    } } };
}
pub(super) use bitmap_commands;
