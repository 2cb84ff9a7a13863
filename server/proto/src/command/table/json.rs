//! Commands on JSON documents.

macro_rules! json_commands {
    ($next:ident $($rest:tt)*) => { $next! { $($rest)* Json {
        JsonSet "json.set" -4 [WRITE DENYOOM] [at(1, Update)]
            Data ShowsData []
            "8.0.0" "O(P + N) for P values that the path visits, and N that are returned, written or removed"
            "key path value [NX | XX] [FPHA (BF16 | FP16 | FP32 | FP64)]"
            "Sets a document, or values in it.",
        JsonMSet "json.mset" -4 [WRITE DENYOOM] [triples(1, Update)]
            Data ShowsData []
            "8.0.0" "O(P + N) for P values that the path visits, and N that are returned, written or removed"
            "(key path value)..."
            "Sets several documents, or values in them.",
        JsonMerge "json.merge" 4 [WRITE DENYOOM] [at(1, Update)]
            Data ShowsData []
            "8.0.0" "O(P + N) for P values that the path visits, and N that are returned, written or removed"
            "key path value"
            "Applies a merge patch (RFC 7396) to values.",
        JsonGet "json.get" -2 [READONLY] [at(1, Read)]
            Data ShowsData []
            "8.0.0" "O(P + N) for P values that the path visits, and N that are returned, written or removed"
            "key [INDENT indent] [NEWLINE newline] [SPACE space] [FORMAT format] [path...]"
            "Returns a document, or values in it, as JSON.",
        JsonMGet "json.mget" -3 [READONLY] [until(1, Read)]
            Data ShowsData []
            "8.0.0" "O(P + N) for P values that the path visits, and N that are returned, written or removed"
            "key... path"
            "Returns the values at one path in several documents.",
        JsonResp "json.resp" -2 [READONLY] [at(1, Read)]
            Data ShowsData []
            "8.0.0" "O(P + N) for P values that the path visits, and N that are returned, written or removed"
            "key [path]"
            "Returns values as nested arrays of the protocol.",
        JsonDel "json.del" -2 [WRITE] [at(1, Delete)]
            Data ShowsData []
            "8.0.0" "O(P + N) for P values that the path visits, and N that are returned, written or removed"
            "key [path]"
            "Removes values, or the document. Returns their number.",
        JsonForget "json.forget" -2 [WRITE] [at(1, Delete)]
            Data ShowsData []
            "8.0.0" "O(P + N) for P values that the path visits, and N that are returned, written or removed"
            "key [path]"
            "Another name of JSON.DEL.",
        JsonClear "json.clear" -2 [WRITE] [at(1, Delete)]
            Data ShowsData []
            "8.0.0" "O(P + N) for P values that the path visits, and N that are returned, written or removed"
            "key [path]"
            "Empties objects and arrays, and sets numbers to 0. Returns how many have changed.",
        JsonType "json.type" -2 [READONLY] [at(1, Read)]
            Data ShowsData []
            "8.0.0" "O(P) for P values that the path visits"
            "key [path]"
            "Returns the types of values.",
        JsonToggle "json.toggle" 3 [WRITE DENYOOM] [at(1, ReadUpdate)]
            Data ShowsData []
            "8.0.0" "O(P) for P values that the path visits"
            "key path"
            "Inverts booleans.",
        JsonNumIncrBy "json.numincrby" 4 [WRITE DENYOOM] [at(1, ReadUpdate)]
            Data ShowsData []
            "8.0.0" "O(P) for P values that the path visits"
            "key path value"
            "Adds to numbers.",
        JsonNumMultBy "json.nummultby" 4 [WRITE DENYOOM] [at(1, ReadUpdate)]
            Data ShowsData []
            "8.0.0" "O(P) for P values that the path visits"
            "key path value"
            "Multiplies numbers.",
        JsonNumPowBy "json.numpowby" 4 [WRITE DENYOOM] [at(1, ReadUpdate)]
            Data ShowsData []
            "8.0.0" "O(P) for P values that the path visits"
            "key path value"
            "Raises numbers to a power.",
        JsonStrAppend "json.strappend" -3 [WRITE DENYOOM] [at(1, ReadUpdate)]
            Data ShowsData []
            "8.0.0" "O(P + N) for P values that the path visits, and N that are returned, written or removed"
            "key [path] value"
            "Appends to strings. Returns their lengths.",
        JsonStrLen "json.strlen" -2 [READONLY] [at(1, Read)]
            Data ShowsData []
            "8.0.0" "O(P) for P values that the path visits"
            "key [path]"
            "Returns the lengths of strings in bytes.",
        JsonArrAppend "json.arrappend" -4 [WRITE DENYOOM] [at(1, ReadUpdate)]
            Data ShowsData []
            "8.0.0" "O(P + N) for P values that the path visits, and N that are returned, written or removed"
            "key path value..."
            "Appends elements to arrays. Returns their lengths.",
        JsonArrInsert "json.arrinsert" -5 [WRITE DENYOOM] [at(1, ReadUpdate)]
            Data ShowsData []
            "8.0.0" "O(P + N) for P values that the path visits, and N that are returned, written or removed"
            "key path index value..."
            "Inserts elements into arrays. Returns their lengths.",
        JsonArrPop "json.arrpop" -2 [WRITE] [at(1, Take)]
            Data ShowsData []
            "8.0.0" "O(P + N) for P values that the path visits, and N that are returned, written or removed"
            "key [FORMAT format] [path [index]]"
            "Removes an element from arrays, and returns it.",
        JsonArrTrim "json.arrtrim" 5 [WRITE] [at(1, Take)]
            Data ShowsData []
            "8.0.0" "O(P + N) for P values that the path visits, and N that are returned, written or removed"
            "key path start stop"
            "Keeps only a range of each array. Returns their lengths.",
        JsonArrIndex "json.arrindex" -4 [READONLY] [at(1, Read)]
            Data ShowsData []
            "8.0.0" "O(P + N) for P values that the path visits, and N in the arrays"
            "key path value [start [stop]]"
            "Returns the index of a value in arrays.",
        JsonArrLen "json.arrlen" -2 [READONLY] [at(1, Read)]
            Data ShowsData []
            "8.0.0" "O(P) for P values that the path visits"
            "key [path]"
            "Returns the lengths of arrays.",
        JsonObjKeys "json.objkeys" -2 [READONLY] [at(1, Read)]
            Data ShowsData []
            "8.0.0" "O(P + N) for P values that the path visits, and N that are returned, written or removed"
            "key [path]"
            "Returns the names of the members of objects.",
        JsonObjLen "json.objlen" -2 [READONLY] [at(1, Read)]
            Data ShowsData []
            "8.0.0" "O(P) for P values that the path visits"
            "key [path]"
            "Returns the numbers of members of objects.",
        JsonDebug "json.debug" -2 [READONLY CONTAINER] [at(2, Read)]
            Data ShowsData []
            "8.0.0" "O(P + N) for P values that the path visits, and N that are returned, written or removed"
            ""
            "Reports the size of values.",
    } } };
}

pub(super) use json_commands;
