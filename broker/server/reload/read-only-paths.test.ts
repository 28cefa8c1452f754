// @module-tag isolated

import { existsSync, mkdirSync, mkdtempSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { access } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, it, onTestFinished, vi } from 'vitest';
import { expectRemedy } from '../../../test/fakes/monitoring/alarms.ts';
import { alarmText } from '../../common/alarms/alarm.ts';
import type { ConfiguredPathKind } from '../../common/config/paths.ts';
import { readOnlyPathAlarms } from './read-only-paths.ts';

vi.mock('node:fs/promises', { spy: true });

/** Stands in for `ProtectSystem=strict`, and for `ReadWritePaths=` with these paths. */
function sandbox(...writable: string[]): void {
  vi.mocked(access).mockImplementation(async (path) => {
    if (writable.includes(String(path))) return;
    throw Object.assign(new Error('no access'), { code: existsSync(path) ? 'EROFS' : 'ENOENT' });
  });
}

beforeEach(() => {
  vi.stubEnv('INVOCATION_ID', '1');
  sandbox();
});
afterEach(() => void vi.unstubAllEnvs());

const readOnlyPathWarnings = async (...sources) => (await readOnlyPathAlarms(...sources)).map(alarmText);
const warningsOf = (kind: ConfiguredPathKind, path: string) =>
  readOnlyPathWarnings({ places: [{ kind, key: 'setting', yaml: [], path }], tokens: [] });

it.each<[ConfiguredPathKind, string]>([
  ['sink-file', '/usr/audit.jsonl'],
  ['metrics', '/usr/lastmile.prom'],
  ['log-directory', '/usr'],
])('names the read-only directory of a %s until the unit allows it', async (kind, path) => {
  expect(await warningsOf(kind, path)).toEqual([
    expect.stringMatching(/^setting: .*; add `ReadWritePaths=\/usr` .*`systemctl restart lastmile`: see /),
  ]);
  sandbox('/usr');
  expect(await warningsOf(kind, path)).toEqual([]);
});

it('ignores a file that is only read, and a sink file that is writable itself', async () => {
  sandbox('/usr/audit.jsonl');
  expect(await warningsOf('sink-file', '/usr/audit.jsonl')).toEqual([]);
  expect(await warningsOf('trust-bundle', '/usr/bundle.pem')).toEqual([]);
});

it.each([
  ['/usr/no such/100%', 'create it, add `ReadWritePaths="/usr/no such/100%%"`'],
  ['/home/no-such-user/archive', 'use a directory under /var/lib/lastmile'],
])('gives a fix that systemd accepts for %s', async (path, fix) => {
  expect(await warningsOf('log-directory', path)).toEqual([expect.stringContaining(fix)]);
});

it('advises a writable mount outside systemd', async () => {
  vi.stubEnv('INVOCATION_ID', undefined);
  expect(await warningsOf('log-directory', '/usr')).toEqual([expect.stringContaining('mount it writable')]);
});

it("always names a token's known store, and other paths of its worker only if the workers are given", async () => {
  const directory = mkdtempSync(join(tmpdir(), 'lastmile-read-only-'));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  mkdirSync(join(directory, 'tokens'));
  const SOFTHSM2_CONF = join(directory, 'module.conf');
  writeFileSync(SOFTHSM2_CONF, `directories.tokendir = ${directory}/tokens\n`);
  const config = (profile: string) => ({
    places: [],
    tokens: [{ name: 'b', module: '/m.so', profile, directory, environment: { SOFTHSM2_CONF } }] as never,
  });
  const naming = (path: string) => [
    expect.stringContaining(`tokens[b]: the broker cannot write to ${path},`),
  ];
  expect(await readOnlyPathWarnings(config('softhsm2'))).toEqual(naming(`${directory}/tokens`));
  expect(await readOnlyPathWarnings(config('generic'))).toEqual([]);
  const { uid, gid } = statSync(directory);
  const workers = new Map([['b', { uid, gid, groups: [] }]]);
  expect(await readOnlyPathWarnings(config('generic'), workers)).toEqual(naming(directory));
});

it('ends each alarm once its fix is applied', async () => {
  const place = { kind: 'log-directory', key: 'setting', yaml: [], path: '/usr' };
  const alarms = () => readOnlyPathAlarms({ places: [place], tokens: [] });
  await expectRemedy('path-read-only', alarms, ({ about }) => sandbox(...about, '/var/lib/lastmile/archive'));
  place.path = '/home/no-such-user/archive';
  await expectRemedy('path-hidden', alarms, () => {
    place.path = '/var/lib/lastmile/archive';
  });
});
