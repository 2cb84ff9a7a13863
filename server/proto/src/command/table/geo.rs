//! Commands on geospatial indexes.

macro_rules! geo_commands {
    ($next:ident $($rest:tt)*) => { $next! { $($rest)* Geo {
        GeoAdd "geoadd" -5 [WRITE DENYOOM] [at(1, Update)]
            Data ShowsData []
            "3.2.0" "O(M * log(N)) for M members, an index of N"
            "key [NX | XX] [CH] (longitude latitude member)..."
            "Adds members with their positions, or moves them.",
        GeoPos "geopos" -2 [READONLY] [at(1, Read)]
            Data ShowsData []
            "3.2.0" "O(N) for N members"
            "key [member...]"
            "Returns the positions of members.",
        GeoHash "geohash" -2 [READONLY] [at(1, Read)]
            Data ShowsData []
            "3.2.0" "O(N) for N members"
            "key [member...]"
            "Returns the positions of members as geohashes.",
        GeoDist "geodist" -4 [READONLY] [at(1, Read)]
            Data ShowsData []
            "3.2.0" "O(1)"
            "key member1 member2 [(M | KM | FT | MI)]"
            "Returns the distance between two members.",
        GeoSearch "geosearch" -7 [READONLY] [at(1, Read)]
            Data ShowsData []
            "6.2.0" "O(log(N) + M) for M members around the area, an index of N; O(M * log(M)) to sort them"
            "key [FROMMEMBER member | FROMLONLAT (longitude latitude)] (BYRADIUS (radius (M | KM | FT | MI)) \
             | BYBOX (width height (M | KM | FT | MI)) | BYPOLYGON (count (longitude latitude)...)) \
             [ASC | DESC] [COUNT count [ANY]] [WITHCOORD] [WITHDIST] [WITHHASH]"
            "Returns the members in a circle, a box or a polygon.",
        GeoSearchStore "geosearchstore" -8 [WRITE DENYOOM] [at(1, Replace), at(2, Read)]
            Data ShowsData []
            "6.2.0" "O(log(N) + M) for M members around the area, an index of N; O(M * log(M)) to sort them"
            "destination source [FROMMEMBER member | FROMLONLAT (longitude latitude)] \
             (BYRADIUS (radius (M | KM | FT | MI)) | BYBOX (width height (M | KM | FT | MI)) \
             | BYPOLYGON (count (longitude latitude)...)) [ASC | DESC] [COUNT count [ANY]] [STOREDIST]"
            "Stores the members in a circle, a box or a polygon.",
        GeoRadius "georadius" -6 [WRITE DENYOOM] [at(1, Read), after_keyword(&["STORE", "STOREDIST"], 6, Replace)]
            Data ShowsData []
            "3.2.0" "O(log(N) + M) for M members around the area, an index of N; O(M * log(M)) to sort them"
            "key longitude latitude radius (M | KM | FT | MI) [WITHCOORD] [WITHDIST] [WITHHASH] \
             [COUNT count [ANY]] [ASC | DESC] [STORE key | STOREDIST key]"
            "Returns or stores the members around a position; the old form of GEOSEARCH.",
        GeoRadiusRo "georadius_ro" -6 [READONLY] [at(1, Read)]
            Data ShowsData []
            "3.2.10" "O(log(N) + M) for M members around the area, an index of N; O(M * log(M)) to sort them"
            "key longitude latitude radius (M | KM | FT | MI) [WITHCOORD] [WITHDIST] [WITHHASH] \
             [COUNT count [ANY]] [ASC | DESC]"
            "Returns the members around a position; the old form of GEOSEARCH.",
        GeoRadiusByMember "georadiusbymember" -5 [WRITE DENYOOM]
            [at(1, Read), after_keyword(&["STORE", "STOREDIST"], 5, Replace)]
            Data ShowsData []
            "3.2.0" "O(log(N) + M) for M members around the area, an index of N; O(M * log(M)) to sort them"
            "key member radius (M | KM | FT | MI) [WITHCOORD] [WITHDIST] [WITHHASH] [COUNT count [ANY]] \
             [ASC | DESC] [STORE key | STOREDIST key]"
            "Returns or stores the members around another one; the old form of GEOSEARCH.",
        GeoRadiusByMemberRo "georadiusbymember_ro" -5 [READONLY] [at(1, Read)]
            Data ShowsData []
            "3.2.10" "O(log(N) + M) for M members around the area, an index of N; O(M * log(M)) to sort them"
            "key member radius (M | KM | FT | MI) [WITHCOORD] [WITHDIST] [WITHHASH] [COUNT count [ANY]] \
             [ASC | DESC]"
            "Returns the members around another one; the old form of GEOSEARCH.",
    } } };
}
pub(super) use geo_commands;
