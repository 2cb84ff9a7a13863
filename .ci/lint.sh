# shellcheck shell=bash
# The steps `lint` and `doc` of `.ci/run`. They leave out the files in `.ci/unlinted`. Tests in other languages than Rust
# are linted, but not type-checked.

# Prints the files of the repository, including new ones, that match no pattern in `.ci/unlinted`.
linted_files() {
    local exclusions
    mapfile -t exclusions < <(sed -n 's/^[^#]/:(exclude)&/p' .ci/unlinted)
    git ls-files --cached --others --exclude-standard -- . "${exclusions[@]}"
}

# language_of FILE: goes by the extension, or for a program by its first line.
language_of() {
    local name=$1
    [ ! -x "$1" ] || name+=" $(head -n 1 "$1" | tr -d '\0')"
    case $name in
        *.sh | *' #!'*[/\ ]sh | *' #!'*bash) echo shell ;;
        *.py | *' #!'*python*) echo python ;;
        *.js | *.mjs | *.cjs | *' #!'*node) echo javascript ;;
        .github/workflows/*) echo workflows ;;
        *.go) echo go ;;
        *.ts | *.tsx) echo typescript ;;
    esac
}

lint_shell() {
    install_from_conda shellcheck=0.11 -- bin/shellcheck
    shellcheck --external-sources --source-path=SCRIPTDIR "$@"
}

lint_python() {
    local file sources=()
    install_from_conda ruff=0.16 mypy=2.3 -- bin/ruff bin/mypy
    ruff check --no-cache "$@"
    for file in "$@"; do
        [[ /$file =~ /(tests?/|test_|conftest\.py$)|_test\.py$ ]] || sources+=("$file")
    done
    [ ${#sources[@]} = 0 ] || mypy --strict --follow-imports=silent --cache-dir=/dev/null "${sources[@]}"
}

lint_javascript() {
    install_from_npm eslint eslint@10.17.0 @eslint/js@10.0.1 globals@17.16.0
    # The configuration imports packages, so it has to be beside them.
    cp .ci/eslint.config.mjs "$TOOLS/eslint/"
    "$TOOLS/eslint/node_modules/.bin/eslint" --config "$TOOLS/eslint/eslint.config.mjs" --max-warnings 0 "$@"
}

lint_go() {
    local folder
    dirname "$@" | sort -u | while read -r folder; do (cd "$folder" && go vet .); done
}

# The owner of an action can move a tag to other code.
check_pinned_actions() {
    local unpinned
    unpinned=$(grep -rnE '^[ -]*uses:' .github | grep -vE 'uses: (\./|[^ ]+@[0-9a-f]{40} # v[0-9])' || true)
    [ -z "$unpinned" ] || fail "pin these actions as NAME@COMMIT # vVERSION:"$'\n'"$unpinned"
}

lint_workflows() {
    install_from_conda actionlint=1.7 -- bin/actionlint
    actionlint "$@"
    check_pinned_actions
}

lint_typescript() { fail "there is no linter for TypeScript yet: add eslint and tsc to .ci/lint.sh for $*"; }

lint_other_languages() {
    local file language files
    declare -A by_language=()
    while read -r file; do
        [ -f "$file" ] || continue
        language=$(language_of "$file")
        [ -z "$language" ] || by_language[$language]+=$file$'\n'
    done < <(linted_files)
    [ -n "${by_language[shell]-}" ] || fail "no shell script was found, not even .ci/run"
    for language in "${!by_language[@]}"; do
        mapfile -t files < <(printf '%s' "${by_language[$language]}")
        echo "$language: ${files[*]}"
        "lint_$language" "${files[@]}"
    done
}

# Cargo locks its directory, so these steps have their own, in which they hold up no other step.
use_lint_directory() { export CARGO_TARGET_DIR=$CARGO_TARGET_DIR/lint; }

step_lint() {
    use_lint_directory
    cargo fmt --all --check
    lint_other_languages
    install_from_conda cargo-deny=0.19 -- bin/cargo-deny
    cargo deny --frozen check bans licenses sources
    cargo clippy --workspace --all-targets --features cluster --locked -- -D warnings
}

step_doc() {
    use_lint_directory
    # `--examples` enables the features of dev-dependencies, so that the dependencies checked by clippy are reused.
    RUSTDOCFLAGS="-D warnings" cargo doc --workspace --features cluster --locked --no-deps --keep-going --lib --bins --examples
}
