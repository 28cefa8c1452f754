/** Checks the form of the manual's verification recipes. Each page's own test tries forgeries on them. */

import { globSync, readFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { expect, test } from 'vitest';
import { blocksOf, commandsOf } from '../fakes/commands/guide.ts';

const ROOT = fileURLToPath(new URL('../../', import.meta.url));
/** Matches `verify`, `-verify`, `verify-tag`, `transit/verify` and the verifiers with other names. */
const VERIFIER =
  /(?<!mvn -B)[ :/](?:--?|--p7-)?verify(?![\w,\]])|\b(?:gpgv|sbverify|sqv|cmp|verify_bundle\.py|prove\.py) |--checksig|\brpm .*-K\b|sha256sum (?:-c|--check)/;
const REPORTS_FAILURE = / \|\|\n\{ echo 'FAILED: [^']+' >&2; false; \}$/;

/** Commands that exit 0 for some forgeries, unless their block also has the second pattern. */
const LENIENT: readonly [RegExp, RegExp, string][] = [
  [/jarsigner -verify/, /-strict -keystore.*grep -Fx 'jar verified\.'/s, 'accepts an unsigned JAR'],
  [/apksigner verify/, /--print-certs.*\ntest /s, 'accepts any signer'],
  [/--checksig|\brpm .*-K\b/, /_pkgverify_level all/, 'accepts an unsigned rpm'],
  [/openssl req .*-verify/, /grep 'verify OK'/, 'ignores the result on OpenSSL 3.0'],
  [/openssl verify/, / -trusted /, "trusts the system's CAs"],
  [/transit\/verify/, /grep -x true/, 'ignores `valid`'],
];

function flawsOf(block: string): string[] {
  const commands = commandsOf(block.replace(REPORTS_FAILURE, ''));
  if (!commands.some((command) => VERIFIER.test(command))) return [];
  const flaws = LENIENT.filter(([use, guard]) => use.test(block) && !guard.test(block)).map(
    ([, , why]) => why,
  );
  if (commands.slice(0, -1).some((command) => !command.endsWith(' &&')))
    flaws.push('goes on after a failure');
  if (commands.some((command) => /;|\|\|/.test(command.replaceAll(/'[^']*'|"[^"]*"/g, ''))))
    flaws.push('hides a status');
  if (/(?:^|\| )(?:test|grep) /m.test(block) && !REPORTS_FAILURE.test(block)) flaws.push('can fail silently');
  return flaws;
}

test('no recipe in the manual hides a failed check', () => {
  const pages = globSync(['*.md', '{docs,deploy}/**/*.md'], { cwd: ROOT, exclude: ['**/node_modules'] });
  // That page lists separate examples, which it takes from `--help`.
  const blocks = pages
    .filter((page) => page !== 'docs/reference/cli.md')
    .flatMap((page) => blocksOf(readFileSync(ROOT + page, 'utf8')).map((block) => ({ page, ...block })))
    .filter(({ language }) => language === 'sh' || language === 'bash');
  expect(blocks.filter(({ text }) => VERIFIER.test(text)).length).toBeGreaterThan(40);
  expect(
    blocks.flatMap(({ page, line, text }) => flawsOf(text).map((flaw) => `${page}:${line} ${flaw}`)),
  ).toEqual([]);
});

test.each([
  ['lastmile audit verify\nlastmile status', 'goes on after a failure'],
  ['npm run package\ncmp a b', 'goes on after a failure'],
  ['for f in *; do gpgv "$f"; done', 'hides a status'],
  ['sqv a b || exit 1', 'hides a status'],
  ['sqv a b &&\ntest a = b', 'can fail silently'],
  ['jarsigner -verify -strict app.jar', 'accepts an unsigned JAR'],
  ['rpm -K app.rpm', 'accepts an unsigned rpm'],
])('finds that %j %s', (block, flaw) => {
  expect(flawsOf(block)).toEqual([flaw]);
});
