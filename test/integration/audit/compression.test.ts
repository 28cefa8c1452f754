// Turns compression on at a broker with an existing log, and runs the commands that read its files. The cases go in order.

import { existsSync, readFileSync, truncateSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { type RunningInstance, startInstance } from '../../fakes/instance.ts';
import { editYaml } from '../../fakes/instance-config.ts';
import { backdate } from '../../fakes/instance-log.ts';
import { typeIn } from '../../fakes/terminal.ts';

const BUNDLE = 'tile/entries/001';
const READERS = [
  'audit verify --instance .',
  'audit verify --directory audit --verifier-key @log.vkey',
  'audit fsck --directory audit',
  'audit query --directory audit --subject spiffe://example.org/old --since 60d --limit 600',
  'audit copy --directory audit --out NAME',
];

let instance: RunningInstance;
let plain: Buffer;
const at = (...names: string[]) => join(instance.directory, ...names);
async function run(line: string, code = 0) {
  const result = await typeIn(instance.directory, line.split(' '));
  expect(result.code, `${line}: ${result.err}`).toBe(code);
  return result.out + result.err;
}

beforeAll(async () => {
  instance = await startInstance({ prepare: backdate });
  plain = readFileSync(at('audit', BUNDLE));
  await run('audit verifier-key --out log.vkey --instance .');
});
afterAll(() => instance?.stop());

it('compresses the existing bundles after a reload, and marks the format for older versions', async () => {
  expect(readFileSync(at('audit/format'), 'utf8')).not.toContain('zstd');
  await editYaml(instance, (yaml) => yaml.setIn(['audit', 'compression'], 'zstd'));
  await run('config reload --instance .');
  await expect.poll(() => existsSync(at('audit', BUNDLE)), { timeout: 60_000 }).toBe(false);
  expect(readFileSync(at('audit/format'), 'utf8')).toMatch(/^kinds .* zstd-compressed$/m);
});

it.each([
  ...READERS,
  'audit reindex --instance .',
  'audit monitor --once --state monitor.db --directory audit --verifier-key @log.vkey',
])('reads compressed bundles: %s', async (line) => {
  expect(await run(line.replace('NAME', 'plain'))).not.toContain('.zst');
});

it('writes a plain copy that verifies, and never overwrites one', async () => {
  expect(readFileSync(at('plain', BUNDLE)).equals(plain)).toBe(true);
  await run('audit verify --directory plain --verifier-key @log.vkey');
  expect(await run('audit copy --directory audit --out plain', 2)).toContain('plain exists');
  expect(existsSync(at('plain/checkpoint'))).toBe(true);
});

it('keeps bundles compressed in a backup', async () => {
  await run('backup create saved --config lastmile.yaml --instance .');
  expect(existsSync(at('saved/log', `${BUNDLE}.zst`))).toBe(true);
});

it.each(READERS)('names a damaged file and exits 5: %s', async (line) => {
  truncateSync(at('audit', `${BUNDLE}.zst`), 1000);
  expect(await run(line.replace('NAME', 'partial'), 5)).toContain(`${BUNDLE}.zst is unreadable`);
  expect(existsSync(at('partial'))).toBe(false);
});
