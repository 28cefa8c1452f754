#!/usr/bin/env bash
# Checks the Java library, its driver and its example with google-java-format and Checkstyle. --write formats them first.
# The first run fetches both tools from Maven Central.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

if ! command -v mvn > /dev/null; then
  echo 'ci: the Java checks need Maven 3.10 and JDK 25' >&2
  exit 1
fi

jvm=(-XX:TieredStopAtLevel=1 -XX:+UseSerialGC)
classpath=$(mktemp)
trap 'rm -f "$classpath"' EXIT
MAVEN_OPTS="${jvm[*]}" mvn --quiet --batch-mode --strict-checksums --file .ci/java/pom.xml \
  org.codehaus.mojo:exec-maven-plugin:3.8.1:exec -Dexec.executable=echo -Dexec.args=%classpath -Dexec.outputFile="$classpath"

jvm+=(-cp "$(cat "$classpath")")
# The formatter uses javac's parser.
for package in api code file parser tree util; do
  jvm+=("--add-exports=jdk.compiler/com.sun.tools.javac.$package=ALL-UNNAMED")
done
mapfile -t files < <(find {deploy/clients,deploy/examples,test/journeys/clients}/java/src bench -name '*.java')
mode=(--dry-run --set-exit-if-changed)
if [ "${1:-}" = --write ]; then mode=(--replace); fi

code=0
if ! java "${jvm[@]}" com.google.googlejavaformat.java.Main "${mode[@]}" "${files[@]}"; then
  echo 'ci: to format these files, run: bash .ci/java.sh --write' >&2
  code=1
fi
java "${jvm[@]}" -Dorg.checkstyle.google.severity=error com.puppycrawl.tools.checkstyle.Main -c /google_checks.xml "${files[@]}" || code=1
exit "$code"
