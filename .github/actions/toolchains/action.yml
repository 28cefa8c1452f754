name: Toolchains
description: Installs Node, micromamba, GCC, Python, a JDK and Maven, on a runner or in a Debian container

runs:
  using: composite
  steps:
    - uses: actions/setup-node@v7
      with:
        node-version: 26
        package-manager-cache: false
    - uses: mamba-org/setup-micromamba@v3
      with:
        init-shell: none
    # The environment's own bin/ stays off the PATH, where its openssl would hide the system's.
    - shell: bash
      run: |
        prefix="$RUNNER_TEMP/toolchains"
        platform="linux-$(uname -m | sed s/x86_//)"
        micromamba create --quiet --yes --prefix "$prefix" --override-channels --channel conda-forge \
          "python=$(cat .python-version)" pip openjdk=25 "gxx_impl_$platform=16" "sysroot_$platform=2.28"
        mkdir "$prefix/selected" "$prefix/maven"
        archive="$prefix/maven.tar.gz"
        curl --fail --silent --show-error --output "$archive" \
          https://repo.maven.apache.org/maven2/org/apache/maven/apache-maven/3.10.3/apache-maven-3.10.3-bin.tar.gz
        sha256sum --check <<<"b1700e1b386c37af31b844749c33b478b7074646af6bd7f399eede47538176a1  $archive"
        tar --extract --file "$archive" --directory "$prefix/maven" --strip-components=1
        ln -s "$prefix/bin/python3" "$prefix/maven/bin/mvn" "$prefix/selected/"
        # For the add-ons, which need C23. The tests' own C files need the system's headers, and keep its compiler.
        echo "CXX=$prefix/bin/$(uname -m)-conda-linux-gnu-g++" >>"$GITHUB_ENV"
        printf '%s\n' "$prefix/selected" "$prefix/lib/jvm/bin" >>"$GITHUB_PATH"
        echo "JAVA_HOME=$prefix/lib/jvm" >>"$GITHUB_ENV"
