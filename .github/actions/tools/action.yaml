name: Tools
description: Provides what the scripts in .ci expect of a machine. They install the rest themselves.
runs:
  using: composite
  steps:
    - uses: dtolnay/rust-toolchain@e97e2d8cc328f1b50210efc529dca0028893a2d9 # v1
      with:
        toolchain: 1.100.1
        components: clippy, rustfmt
    - uses: mamba-org/setup-micromamba@add3a49764cedee8ee24e82dfde87f5bc2914462 # v2.0.7
      with:
        init-shell: none
    - uses: actions/setup-go@44694675825211faa026b3c33043df3e48a5fa00 # v6.0.0
      with:
        go-version: "1.27"
        cache: false
    - uses: actions/setup-node@2028fbc5c25fe9cf00d9f06a71cc4710d4507903 # v6.0.0
      with:
        node-version: 26
    - uses: actions/setup-python@e797f83bcb11b83ae66e0230d6156d7c80228e7c # v6.0.0
      with:
        python-version: "3.15"
    # The runner has this JDK, but not as its default.
    - shell: bash
      run: |
        echo "JAVA_HOME=$JAVA_HOME_25_X64" >>"$GITHUB_ENV"
        echo "$JAVA_HOME_25_X64/bin" >>"$GITHUB_PATH"
