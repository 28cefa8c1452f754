// Turns compression on at a broker with an existing log, and runs the commands that read its files. The cases go in order.

import {
  chmodSync,
  copyFileSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  renameSync,
  rmSync,
  truncateSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest';
import { typeIn } from '../../fakes/commands/terminal.ts';
import { type RunningInstance, startInstance } from '../../fakes/instance/instance.ts';
import { backdate } from '../../fakes/instance/instance-log.ts';
import { editYaml } from '../../fakes/instance-config.ts';

const BUNDLE = 'tile/entries/001';
const READERS = [
  'audit verify --instance . --verifier-key @log.vkey',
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

it("enabling compression by config reload compresses existing audit entry files, and records zstd in the log's `format` file", async () => {
  expect(readFileSync(at('audit/format'), 'utf8')).not.toContain('zstd');
  await editYaml(instance, (yaml) => yaml.setIn(['audit', 'compression'], 'zstd'));
  await run('config reload --instance .');
  await expect.poll(() => existsSync(at('audit', BUNDLE)), { timeout: 60_000 }).toBe(false);
  expect(readFileSync(at('audit/format'), 'utf8')).toMatch(/^kinds .* zstd-compressed$/m);
});

it.each([
  ...READERS,
  'audit reindex --instance .',
  'audit bundle --workload spiffe://example.org/old --from 60d --out old.bundle --instance .',
  'audit verify old.bundle --verifier-key @log.vkey',
  'audit monitor --once --state monitor.db --directory audit --verifier-key @log.vkey',
])('the command `%s` succeeds on an audit log whose entry files are compressed', async (line) => {
  expect(await run(line.replace('NAME', 'plain'))).not.toContain('.zst');
});

it('`audit copy` writes an uncompressed log that verifies, and refuses to overwrite an existing copy', async () => {
  expect(readFileSync(at('plain', BUNDLE)).equals(plain)).toBe(true);
  await run('audit verify --directory plain --verifier-key @log.vkey');
  expect(await run('audit copy --directory audit --out plain', 2)).toContain('plain exists');
  expect(existsSync(at('plain/checkpoint'))).toBe(true);
});

it('sends compressed entries to a new sink', async () => {
  const directory = mkdtempSync(join(tmpdir(), 'sink-'));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  chmodSync(directory, 0o1777);
  const file = join(directory, 'audit.jsonl');
  await editYaml(instance, (yaml) =>
    yaml.setIn(['audit', 'sinks'], [{ name: 'file', format: 'jsonl', file }]),
  );
  await run('config reload --instance .');
  const signatures = () =>
    readFileSync(file, 'utf8')
      .split('\n')
      .filter((line) => line.includes('example.org/old') && line.includes('key-use'));
  await expect.poll(() => signatures().length, { timeout: 60_000 }).toBe(600);
  await editYaml(instance, (yaml) => yaml.deleteIn(['audit', 'sinks']));
  await run('config reload --instance .');
});

it("a backup keeps the audit log's entry files compressed", async () => {
  await run('backup create saved --config lastmile.yaml --instance .');
  expect(existsSync(at('saved/log', `${BUNDLE}.zst`))).toBe(true);
});

it.each(READERS)(
  'the command `%s` names a truncated compressed audit log file as unreadable, and exits with code 5',
  async (line) => {
    truncateSync(at('audit', `${BUNDLE}.zst`), 1000);
    expect(await run(line.replace('NAME', 'partial'), 5)).toContain(`${BUNDLE}.zst is unreadable`);
    expect(existsSync(at('partial'))).toBe(false);
  },
);

it('archives compressed entry bundles, and `keys dossier` and `audit restore` can read the archive', async () => {
  copyFileSync(at('saved/log', `${BUNDLE}.zst`), at('audit', `${BUNDLE}.zst`));
  mkdirSync(at('archive'));
  await editYaml(instance, (yaml) => yaml.setIn(['audit', 'retention'], { keep: '7d', archive: 'archive' }));
  await run('config reload --instance .');
  await expect.poll(() => existsSync(at('audit', `${BUNDLE}.zst`)), { timeout: 60_000 }).toBe(false);
  expect(existsSync(at('archive', '0'.repeat(16), `${BUNDLE}.zst`))).toBe(true);
  await run('keys dossier payments/jwt --instance .', 5);
  await run('keys dossier payments/jwt --archive archive --instance .');
  await instance.end();
  expect(await run('audit restore --directory audit --archive archive')).toContain('restored 512 entries');
  expect(await run(READERS[1])).not.toContain('pruned');
});

it('restores a broker from the compressed backup', async () => {
  for (const name of ['state', 'audit']) renameSync(at(name), at(`old-${name}`));
  await editYaml(instance, (yaml) => yaml.deleteIn(['audit', 'retention']));
  const { origin } = JSON.parse(
    await run('restore saved --log old-audit --reason test --config lastmile.yaml --json'),
  );
  await editYaml(instance, (yaml) => yaml.setIn(['audit', 'origin'], origin));
  instance = await instance.serveAgain();
  await run('audit verifier-key --out restored.vkey --instance .');
  await run('audit verify --instance . --verifier-key @restored.vkey');
  expect(await run('audit query --count-by workload --since 60d --also ./old-audit --instance .')).toContain(
    'example.org/old',
  );
});
