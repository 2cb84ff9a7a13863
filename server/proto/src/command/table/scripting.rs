//! Scripts and functions.

macro_rules! scripting_commands {
    ($next:ident $($rest:tt)*) => { $next! { $($rest)* Scripting {
        Eval "eval" -3 [NOSCRIPT STALE NO_MANDATORY_KEYS] [counted(2, ReadUpdate)]
            Script ShowsData [RUNS_SCRIPT]
            "2.6.0" "Depends on the script"
            "script numkeys [key...] [arg...]"
            "Runs a Lua script.",
        EvalRo "eval_ro" -3 [READONLY NOSCRIPT STALE NO_MANDATORY_KEYS] [counted(2, Read)]
            Script ShowsData [RUNS_SCRIPT]
            "7.0.0" "Depends on the script"
            "script numkeys [key...] [arg...]"
            "Runs a Lua script that does not write.",
        EvalSha "evalsha" -3 [NOSCRIPT STALE NO_MANDATORY_KEYS] [counted(2, ReadUpdate)]
            Script ShowsData [RUNS_SCRIPT]
            "2.6.0" "Depends on the script"
            "sha1 numkeys [key...] [arg...]"
            "Runs a Lua script that is known by its SHA-1 digest.",
        EvalShaRo "evalsha_ro" -3 [READONLY NOSCRIPT STALE NO_MANDATORY_KEYS] [counted(2, Read)]
            Script ShowsData [RUNS_SCRIPT]
            "7.0.0" "Depends on the script"
            "sha1 numkeys [key...] [arg...]"
            "Runs a Lua script that is known by its SHA-1 digest and does not write.",
        Script "script" -2 [NOSCRIPT CONTAINER] []
            Script ShowsData []
            "2.6.0" "O(N) for N scripts"
            ""
            "Manages the scripts that this server knows.",
        FCall "fcall" -3 [NOSCRIPT STALE NO_MANDATORY_KEYS] [counted(2, ReadUpdate)]
            Script ShowsData [RUNS_SCRIPT]
            "7.0.0" "Depends on the function"
            "function numkeys [key...] [arg...]"
            "Runs a function of a library.",
        FCallRo "fcall_ro" -3 [READONLY NOSCRIPT STALE NO_MANDATORY_KEYS] [counted(2, Read)]
            Script ShowsData [RUNS_SCRIPT]
            "7.0.0" "Depends on the function"
            "function numkeys [key...] [arg...]"
            "Runs a function of a library that does not write.",
        Function "function" -2 [NOSCRIPT NO_MULTI CONTAINER] []
            Alone ShowsData []
            "7.0.0" "O(N) for N functions"
            ""
            "Manages the libraries of functions, which are replicated like data.",
    } } };
}
pub(super) use scripting_commands;
