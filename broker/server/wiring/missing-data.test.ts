import { mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, it } from 'vitest';
import type { ClusterConfig } from '../config/cluster.ts';
import { requirePinnedData, requireState, requireStateAndLog } from './missing-data.ts';

let root: string;
let config: { state: string; audit: { directory: string } };
beforeEach(() => {
  root = mkdtempSync(join(tmpdir(), 'lastmile-missing-'));
  config = { state: join(root, 'state'), audit: { directory: join(root, 'audit') } };
  mkdirSync(config.audit.directory);
});
afterEach(() => rmSync(root, { recursive: true }));
const signLog = () => writeFileSync(join(config.audit.directory, 'checkpoint'), 'signed');

it('lets a new installation start with no state database and no audit log', () => {
  expect(() => requireState(config)).not.toThrow();
  expect(() => requireStateAndLog(config, { hasLogKey: false, signedSize: 0 })).not.toThrow();
});

it('reports a missing or empty state database beside a signed audit log, suggests a restore, and creates no files', () => {
  signLog();
  expect(() => requireState(config)).toThrow(/the state is missing.*restore BACKUP --keep-log/);
  expect(readdirSync(root)).toEqual(['audit']);
  mkdirSync(config.state);
  writeFileSync(join(config.state, 'state.db'), '');
  expect(() => requireState(config)).toThrow('the state is missing');
  writeFileSync(join(config.state, 'state.db'), 'data');
  expect(() => requireState(config)).not.toThrow();
});

it('suggests `restore --keep-log` if the audit log is signed but the state database lacks its signing key', () => {
  signLog();
  expect(() => requireStateAndLog(config, { hasLogKey: false, signedSize: 0 })).toThrow('--keep-log');
});

it('reports a missing audit log', () => {
  const check = () => requireStateAndLog(config, { hasLogKey: true, signedSize: 9 });
  expect(check).toThrow(/the audit log is missing.*restore BACKUP --state DIR/);
  signLog();
  expect(check).not.toThrow();
});

it('advises a cluster member to be replaced, and no restore that would start a new log', () => {
  const member = { ...config, dataId: 'pinned', cluster: {} as ClusterConfig };
  const onlyReplacement = /^(?!.*restore BACKUP).*broker-lost\.md/;
  expect(() => requirePinnedData(member)).toThrow(onlyReplacement);
  expect(() => requireStateAndLog(member, { hasLogKey: true, signedSize: 9 })).toThrow(onlyReplacement);
  signLog();
  expect(() => requireState(member)).toThrow(/--keep-log.*Without a backup, replace this member/);
});
