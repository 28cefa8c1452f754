// @module-tag isolated

import { mkdirSync, mkdtempSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { stat } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, test, vi } from 'vitest';
import { warningsOf } from '../../common/alarms/alarm.ts';
import type { ConfiguredPath, ConfiguredPathKind } from '../../common/config/paths.ts';
import { StaleFileDetector } from './stale-files.ts';

vi.mock('node:fs/promises', { spy: true });

let directory: string;
beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), 'lastmile-files-'));
});
afterEach(() => rmSync(directory, { recursive: true }));

const HOUR_MS = 3_600_000;

function filesInForce(
  kind: ConfiguredPathKind,
  startedAt: number | undefined,
  yaml: ConfiguredPath['yaml'] = ['tokens', 1, kind],
) {
  const path = join(directory, 'file');
  writeFileSync(path, 'as it was');
  const worker = startedAt === undefined ? undefined : { pid: 1, uid: 1, restarts: 0, startedAt };
  const files = new StaleFileDetector({
    config: () => ({
      places: [{ kind, key: kind, yaml, path }],
      tokens: [{ name: 'a' }, { name: 'b' }] as never,
    }),
    tokens: [{ name: 'b', worker }],
  });
  return { path, files };
}

describe('StaleFileDetector', () => {
  test("reports a PKCS#11 module file that changed after the token's worker process started", async () => {
    const { path, files } = filesInForce('module', Date.now() + HOUR_MS);
    expect(warningsOf(await files.alarms())).toEqual([]);
    const stale = filesInForce('module', Date.now() - HOUR_MS);
    expect(warningsOf(await stale.files.alarms())).toEqual([
      `module: ${path} has changed since the worker of token b read it; load it: run \`lastmile tokens swap-module b --reason '…'\``,
    ]);
  });

  test("warns that a worker runs an outdated PKCS#11 module only if the changed file belongs to that worker's own token", async () => {
    const { files } = filesInForce('module', Date.now() - HOUR_MS, ['tokens', 1, 'module']);
    expect(warningsOf(await files.alarms())).toEqual([
      expect.stringContaining('since the worker of token b read it'),
    ]);
    const ofAnother = filesInForce('module', Date.now() - HOUR_MS, ['tokens', 0, 'module']);
    expect(warningsOf(await ofAnother.files.alarms())).toEqual([]);
  });

  test('warns if a directory that a token worker uses has changed, but not if the worker is stopped or the path is missing', async () => {
    expect(
      warningsOf(await filesInForce('module', undefined, ['tokens', 1, 'module']).files.alarms()),
    ).toEqual([]);
    const { path, files } = filesInForce('module-variable', 0, ['tokens', 1, 'environment', 'DEBUG']);
    renameSync(path, `${path}.away`);
    expect(warningsOf(await files.alarms())).toEqual([]);
    mkdirSync(path);
    expect(warningsOf(await files.alarms())).toHaveLength(1);
  });
});

test('checks configured files for changes one at a time, so a hung file system blocks only one thread', () => {
  const path = join(directory, 'file');
  const place: ConfiguredPath = { kind: 'module', key: 'module', yaml: ['tokens', 0, 'module'], path };
  const files = new StaleFileDetector({
    config: () => ({ places: Array(8).fill(place), tokens: [{ name: 'a' }] as never }),
    tokens: [{ name: 'a', worker: { pid: 1, uid: 1, restarts: 0, startedAt: 0 } }],
  });
  vi.mocked(stat)
    .mockClear()
    .mockReturnValueOnce(new Promise(() => undefined));
  void files.alarms();
  expect(stat).toHaveBeenCalledOnce();
});
