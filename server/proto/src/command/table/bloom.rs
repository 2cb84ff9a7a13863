//! Commands on Bloom filters.

macro_rules! bloom_commands {
    ($next:ident $($rest:tt)*) => { $next! { $($rest)* Bloom {
        BfReserve "bf.reserve" -4 [WRITE DENYOOM FAST] [at(1, Insert)]
            Data ShowsData []
            "8.0.0" "O(1)"
            "key error-rate capacity [EXPANSION expansion] [NONSCALING]"
            "Creates an empty Bloom filter.",
        BfAdd "bf.add" 3 [WRITE DENYOOM FAST] [at(1, ReadUpdate)]
            Data ShowsData []
            "8.0.0" "O(K) for each item and layer, with K hash functions"
            "key item"
            "Adds an item to a Bloom filter. Returns whether it is new.",
        BfMAdd "bf.madd" -3 [WRITE DENYOOM FAST] [at(1, ReadUpdate)]
            Data ShowsData []
            "8.0.0" "O(K) for each item and layer, with K hash functions"
            "key item..."
            "Adds items to a Bloom filter. Returns for each whether it is new.",
        BfInsert "bf.insert" -4 [WRITE DENYOOM FAST] [at(1, ReadUpdate)]
            Data ShowsData []
            "8.0.0" "O(K) for each item and layer, with K hash functions"
            "key [CAPACITY capacity] [ERROR error] [EXPANSION expansion] [NOCREATE] [NONSCALING] ITEMS item..."
            "Adds items to a Bloom filter, which it creates with these options if necessary.",
        BfExists "bf.exists" 3 [READONLY FAST] [at(1, Read)]
            Data ShowsData []
            "8.0.0" "O(K) for each item and layer, with K hash functions"
            "key item"
            "Returns whether an item may have been added to a Bloom filter.",
        BfMExists "bf.mexists" -3 [READONLY FAST] [at(1, Read)]
            Data ShowsData []
            "8.0.0" "O(K) for each item and layer, with K hash functions"
            "key item..."
            "Returns for each item whether it may have been added to a Bloom filter.",
        BfCard "bf.card" 2 [READONLY FAST] [at(1, Look)]
            Data ShowsData []
            "8.0.0" "O(L) for L layers"
            "key"
            "Returns the number of items that were new to a Bloom filter.",
        BfInfo "bf.info" -2 [READONLY FAST] [at(1, Look)]
            Data ShowsData []
            "8.0.0" "O(L) for L layers"
            "key [CAPACITY | SIZE | FILTERS | ITEMS | EXPANSION]"
            "Describes a Bloom filter.",
        BfDebug "bf.debug" 2 [READONLY] [at(1, Look)]
            Data ShowsData []
            "8.0.0" "O(L) for L layers"
            "key"
            "Describes the layers of a Bloom filter.",
        BfScanDump "bf.scandump" 3 [READONLY] [at(1, Read)]
            Data ShowsData []
            "8.0.0" "O(N) for N bytes"
            "key iterator"
            "Returns the next chunk of a Bloom filter, for BF.LOADCHUNK.",
        BfLoadChunk "bf.loadchunk" 4 [WRITE DENYOOM] [at(1, Update)]
            Data ShowsData []
            "8.0.0" "O(N) for N bytes"
            "key iterator data"
            "Restores a chunk of a Bloom filter from BF.SCANDUMP.",
    } } };
}

pub(super) use bloom_commands;
