/** Keeps commands from going around the writer that notices a failed write. */

import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { productFiles, withoutComments } from './source-files.ts';

const ROOT = join(import.meta.dirname, '../..');
const WRITER = 'broker/common/fs/standard-streams.ts';

const WAYS = {
  "Node's standard output":
    /\bprocess\s*(\.|\[')stdout|\bstdout\b[^;\n]*\}\s*(= process\b|from 'node:process')/,
  'the console': /\bconsole\.(log|info|debug|dir|table)\(/,
  'descriptor 1':
    /\b(write|writev|writeFile|appendFile)(Sync)?\(1,|\bfd: 1[, ]\s*[}\w]|'\/dev\/(stdout|fd\/1)'/,
  "a child's inherited output": /stdio: 'inherit'|stdio: \[\s*'\w+',\s*('inherit'|1\b)/,
  'a write that may be short': /\bwritev?Sync\(/,
};

const ALLOWED = [
  // It repeats the write until all bytes are written.
  'broker/api/egress/child/queue.ts: a write that may be short',
  // It writes what a short write left over.
  'broker/cli/input/files.ts: a write that may be short',
  // It only recognises the name, so that `--out /dev/stdout` goes through the one writer.
  'broker/cli/shared/output-target.ts: descriptor 1',
  // The command's own exit code is passed on.
  "broker/client/agent/run-services.ts: a child's inherited output",
  // It repeats the write until all bytes are written, and only services use it.
  'broker/common/fs/background-output.ts: a write that may be short',
  // The child is `lastmile serve`.
  "broker/server/upgrade/supervisor.ts: a child's inherited output",
  // Its parent reads and parses the pipe.
  "hsm-adapters/pkcs11/doctor/token-init.ts: Node's standard output",
  // A receipt of fixed size, which is not a command's output.
  'hsm-adapters/pkcs11/sessions/pin-change.ts: a write that may be short',
];

const waysIn = (source: string): string[] =>
  Object.entries(WAYS).flatMap(([way, pattern]) => (pattern.test(withoutComments(source)) ? [way] : []));

it('only the one writer writes standard output', () => {
  const found = productFiles(ROOT)
    .filter((path) => path !== WRITER)
    .flatMap((path) => waysIn(readFileSync(join(ROOT, path), 'utf8')).map((way) => `${path}: ${way}`));
  expect(found.sort()).toEqual(ALLOWED);
});

it.each([
  'process.stdout.write(text);',
  'const { stdout } = process;',
  "import { stdout } from 'node:process';",
  'console.log(text);',
  'writeFileSync(1, text);',
  "createWriteStream('', { fd: 1 });",
  "writeFile('/dev/stdout', text);",
  "spawn(program, [], { stdio: ['ignore', 'inherit', 'pipe'] });",
  'writeSync(file, text);',
])('the rule finds %s', (source) => {
  expect(waysIn(source)).toHaveLength(1);
});
