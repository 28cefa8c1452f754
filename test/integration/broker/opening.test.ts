// @module-tag slow

import { mkdirSync, mkdtempSync, readdirSync, readFileSync, renameSync, rmdirSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, beforeEach, expect, test, vi } from 'vitest';
import { Sinks } from '../../../broker/api/egress/parent/sinks/sinks.ts';
import { KeyUse } from '../../../broker/api/workload/key-use.ts';
import { ApprovalService } from '../../../broker/approvals/approval-service.ts';
import { Sequencer } from '../../../broker/audit/sequencer.ts';
import { SignatureVerifier } from '../../../broker/common/crypto/signature-verifier.ts';
import { Reconciler } from '../../../broker/incident/reconciliation/reconciler.ts';
import { ConfiguredTokens } from '../../../broker/keys/tokens/configured-tokens.ts';
import { TokenProbe } from '../../../broker/keys/tokens/token-health.ts';
import { Certificates } from '../../../broker/keyuse/certificates/certificates.ts';
import { loadConfig } from '../../../broker/server/config/config.ts';
import { EgressReloader } from '../../../broker/server/reload/egress-reloader.ts';
import { RefusedHandshakes } from '../../../broker/server/status/refused-handshakes.ts';
import { openCore } from '../../../broker/server/wiring/broker.ts';
import type { Core } from '../../../broker/server/wiring/core.ts';
import { StateRecovery } from '../../../broker/server/wiring/state-recovery.ts';
import { StateStore } from '../../../broker/state/sqlite/database.ts';
import { runLastmile } from '../../fakes/instance/instance.ts';

/** In the order in which they are opened. The tokens come before the log: one of them signs its last checkpoint. */
const PARTS = [
  SignatureVerifier,
  ConfiguredTokens,
  StateStore,
  Sequencer,
  StateRecovery,
  RefusedHandshakes,
  EgressReloader,
  Sinks,
  ApprovalService,
  Reconciler,
  KeyUse,
  TokenProbe,
  Certificates,
] as const;

const parent = mkdtempSync(join(tmpdir(), 'lastmile-opening-'));
const directory = join(parent, 'instance');
const umask = process.umask();
let closed: string[];

beforeAll(() => runLastmile(['init', '--directory', directory]));
beforeEach(() => {
  closed = [];
  for (const { prototype } of PARTS as readonly { readonly prototype: { close(): unknown } }[]) {
    const { close } = prototype;
    vi.spyOn(prototype, 'close').mockImplementation(function (this: unknown, ...args) {
      closed.push(prototype.constructor.name);
      return close.apply(this, args);
    });
  }
  return () => vi.restoreAllMocks();
});
afterAll(() => {
  process.umask(umask);
  rmSync(parent, { recursive: true });
});

const open = (): Promise<Core> => openCore(loadConfig(join(directory, 'lastmile.yaml')), () => undefined);
const children = (): string =>
  readdirSync('/proc/self/task')
    .map((thread) => readFileSync(`/proc/self/task/${thread}/children`, 'utf8'))
    .join('');
/** Opening closes the state once, after it has read the schema number and before it migrates. */
const inReverse = (parts: readonly { readonly name: string }[]): readonly string[] => [
  StateStore.name,
  ...parts.map(({ name }) => name).toReversed(),
];

test("shutdown closes the broker's components in reverse start-up order, and the last checkpoint covers every audit entry", async () => {
  const core = await open();
  await core.announce();
  expect(children()).not.toBe('');
  await core.close();
  expect(closed).toEqual(inReverse(PARTS));
  expect(core.audit.status.checkpointSize).toBe(core.audit.size);
  expect(children()).toBe('');
});

test('if one broker component fails at startup, those already started are closed in reverse order', async () => {
  const limits = join(directory, 'state/limits.db');
  renameSync(limits, `${limits}.aside`);
  mkdirSync(limits);
  await expect(open()).rejects.toThrow('unable to open database file');
  expect(closed).toEqual(inReverse(PARTS.slice(0, PARTS.indexOf(ApprovalService))));
  expect(children()).toBe('');
  rmdirSync(limits);
  renameSync(`${limits}.aside`, limits);
  await (await open()).close();
});
