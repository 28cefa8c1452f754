// @module-tag heavy

import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import { AuditLogFixture, draftOf, ORIGIN } from '../../../test/fakes/audit/audit-log-fixture.ts';
import { RotatingFixture } from '../../../test/fakes/key-use/rotating-fixture.ts';
import { expectAlarm } from '../../../test/fakes/monitoring/alarms.ts';
import { guardingOnlyYaml } from '../../../test/fakes/policy/lifecycle-methods.ts';
import { AuditError, type AuditLog } from '../../audit/entry/entry.ts';
import type { Sequencer } from '../../audit/sequencer.ts';
import { hasSignatureLineFor } from '../../audit/tlog/key-list.ts';
import { parseVerifierKey } from '../../audit/tlog/note.ts';
import { parseTlogProof, verifyTlogProof } from '../../audit/tlog/tlog-proof.ts';
import { verifyLog } from '../../audit/tlog/verify/verify-log.ts';
import { warningsOf } from '../../common/alarms/alarm.ts';
import { logKeyAlarms } from '../../server/status/log-key.ts';
import type { KeyState } from '../key-state.ts';
import { LogSigners, verifierKeyOf } from './log-signers.ts';

const key = 'lastmile/log';
const HOUR = 3_600_000;
let fixture: RotatingFixture;
let files: AuditLogFixture;
let log: Sequencer;
let signers: LogSigners;
/** Counts down before and after each append. At zero, all writes fail until the next start. */
let life: number;

function mortal(audit: Pick<AuditLog, 'append'>): void {
  const append = audit.append.bind(audit);
  const live = (): void => {
    if (life-- <= 0) throw new AuditError('AUDIT_UNAVAILABLE', 'the broker has died');
  };
  audit.append = async (draft) => {
    live();
    return append(draft).finally(live);
  };
}

const vkeys = () =>
  fixture.keys.catalog.versions(key).map(({ objects }) => verifierKeyOf(ORIGIN, objects[0]!));
const rotate = (more = {}) =>
  fixture.admin('RotateLogKey', { reason: 'old', overlapSeconds: 3600, token: 'two', ...more });
const rollBack = () => fixture.admin('RollBackRotation', { key, reason: 'no' });
const refused = (error: Error) => expect(error).toMatchObject({ reason: 'AUDIT_UNAVAILABLE' });

/** Starts from the disk contents that would survive a power loss. */
async function start(isShared = false): Promise<void> {
  life = Infinity;
  files.storage = files.storage.afterCrash('promised');
  log = await files.open({ signer: undefined, verifierKeys: vkeys() });
  mortal(log);
  signers = new LogSigners(key, log, fixture.keys.catalog);
  signers.isShared = isShared;
  await signers.sync(fixture.keys.keys);
  await fixture.start(signers);
}

/** Asserts which versions sign a new checkpoint, and which a verifier trusts if it pinned version 1. */
async function expectKeys(signing: number[], believed = signing.slice(0, 1)): Promise<void> {
  await log.append(draftOf('api'));
  await log.publish();
  const { note } = (await log.reader.getCheckpoint())!;
  expect(
    vkeys().flatMap((one, i) => (hasSignatureLineFor(note, [parseVerifierKey(one)]) ? i + 1 : [])),
  ).toEqual(signing);
  const report = await verifyLog({
    read: (path) => log.reader.readPublished(path),
    verifierKeys: vkeys().slice(0, 1),
  });
  expect(report.currentKeys.map((one) => vkeys().indexOf(one) + 1)).toEqual(believed);
}

/** Verifies the newest entry's receipt with only the first key pinned. */
async function checkReceipt(): Promise<void> {
  const last = log.size - 1;
  await log.publish();
  const proof = parseTlogProof((await log.reader.getReceipt(last))!);
  verifyTlogProof(proof, (await log.reader.getEntry(last))!, [parseVerifierKey(vkeys()[0]!)]);
}

async function loseOldKey(): Promise<void> {
  fixture.keys.token.initialiseAgain('serial-new');
  await fixture.keys.token.accept('serial-new');
  await fixture.keys.keys.settled();
}

const breaks = async () => (await log.reader.query({ kind: 'log', operation: 'log.key' })).length;

beforeEach(async () => {
  [fixture, files] = [new RotatingFixture(), new AuditLogFixture()];
  await fixture.keys.create(key, 'Ed25519');
  mortal(fixture.keys.log);
  await start();
});
afterEach(async () => {
  life = Infinity;
  await log.close();
  await fixture.close();
});

it("keeps the new version active if the catalog is reloaded during the handover, as a cluster's is", async () => {
  await rotate();
  const sync = signers.sync.bind(signers);
  signers.sync = (keys) => sync(keys).then(() => fixture.keys.catalog.reload(key));
  await fixture.pass(HOUR);
  expect(fixture.keys.catalog.versions(key).map(({ state }) => state)).toEqual(['deactivated', 'active']);
  await expectKeys([2]);
});

it('signs checkpoints with both log keys during the overlap, and publishes the new public key before it signs statements', async () => {
  await rotate();
  const [old, next] = fixture.keys.catalog.versions(key).map(({ objects }) => objects[0]!);
  expect(next!.tokenSerial).toBe(fixture.keys.tokens[1]!.info.serial);
  await expectKeys([1, 2]);
  expect(signers.statements()).toMatchObject({ publicKey: old!.publicKey, otherKeys: [next!.publicKey] });
  await expect(rotate()).rejects.toThrow('is already rotating');
  await fixture.pass(HOUR);
  await expectKeys([2]);
  expect(signers.statements()).toMatchObject({ publicKey: next!.publicKey, otherKeys: [old!.publicKey] });
  await fixture.pass(120_000);
  expect(signers.statements()?.otherKeys).toEqual([]);
  const compromise = (version: number) =>
    fixture.admin('CompromiseKeyVersion', { key, version, reason: 'x' });
  await compromise(1);
  await expect(compromise(2)).rejects.toThrow('audit rotate-key');
  await expect(fixture.admin('RotateKey', { key, reason: 'x' })).rejects.toThrow('audit rotate-key');
});

it.each(Array.from({ length: 22 }, (_, i) => i + 2))(
  "completes the rotation of the audit log's signing key after a crash at step %i of writing the rotation's audit entries",
  async (point) => {
    life = point;
    await rotate().catch(refused);
    await fixture.pass(HOUR);
    // Confirm that the table covers every crash point.
    expect(life).toBeLessThan(0);
    if (point === 23) expect(life).toBe(-1);
    await start();
    await fixture.pass(0);
    await fixture.pass(HOUR);
    expect(fixture.states(key)).toEqual(['deactivated', 'active']);
    expect([fixture.rotating.rotations.list(), log.reader.keyLists.length]).toEqual([[], 2]);
    await expectKeys([2]);
  },
);

it.each([2, 3, 4, 5, 6, 7, Infinity])(
  'finishes rolling back an audit log key rotation on restart after a crash at step %d of the rollback',
  async (point) => {
    await rotate();
    life = point;
    await rollBack().catch(refused);
    // Recovery from the audit log does this for an unfinished rollback.
    fixture.keys.store.sql('DELETE FROM rotation').run();
    await start();
    await expectKeys([1]);
    await rotate({ overlapSeconds: 0 });
    await expectKeys([3]);
  },
);

it("keeps the old key while the new key's token is down", async () => {
  await rotate();
  fixture.keys.tokens[1]!.setState('down');
  await fixture.pass(HOUR);
  await expectKeys([1]);
  expect(fixture.rotating.rotations.of(key)?.problem).toContain('no token can verify');
  expect(warningsOf(logKeyAlarms(key, fixture.keys)).join()).toContain('only lastmile/log#1 signs');
  await expectAlarm('log-key-next-unavailable', logKeyAlarms(key, fixture.keys));
  await rollBack();
  await expectKeys([1]);
});

it('a verifier that pins the old log key rejects checkpoints signed only by the pending new key, before and after a rollback', async () => {
  const setSigner = vi.spyOn(log, 'setSigner');
  await rotate();
  const stolen = setSigner.mock.lastCall![1];
  for (const step of [async () => undefined, rollBack]) {
    await step();
    log.setSigner(stolen);
    await expectKeys([2], []);
    await expect(checkReceipt()).rejects.toThrow('no known key');
  }
});

it('audit receipts verify with the pinned old log key just before and after the switch to the new key', async () => {
  await rotate();
  const append = log.append.bind(log);
  const checked = vi.fn(checkReceipt);
  log.append = async (draft) => {
    await append(draftOf('api')).then(checked);
    return append(draft).finally(checked);
  };
  await fixture.pass(HOUR);
  expect(checked).toHaveResolvedTimes(2);
});

it('does not activate a new audit log signing key while the token that holds the old one is down', async () => {
  await rotate();
  fixture.keys.token.setState('down');
  await fixture.pass(HOUR);
  expect(fixture.states(key)).toEqual(['active', 'pre-activation']);
  expect(fixture.rotating.rotations.of(key)?.problem).toContain('no token can verify lastmile/log#1');
});

it("if the audit log's signing key is lost mid-rotation, rollback and `keys create` restore signing and audit the broken key chain", async () => {
  await rotate();
  await loseOldKey();
  await fixture.pass(HOUR);
  await expect(expectKeys([])).rejects.toThrow('not signed');
  expect(warningsOf(logKeyAlarms(key, fixture.keys)).join()).toMatch(/is lost.*roll-back.*keys create/);
  await rollBack();
  await fixture.keys.create(key, 'Ed25519', { tokens: ['two'] });
  await signers.sync(fixture.keys.keys);
  await expectKeys([3], []);
  expect(await breaks()).toBe(1);
});

it.each([false, true])(
  'refuses rollback once the old log key may have signed the switch to the new one (old key lost: %s)',
  async (isLost) => {
    await rotate();
    vi.spyOn(log, 'append').mockRejectedValueOnce(new AuditError('AUDIT_UNAVAILABLE', 'the disk is full'));
    await fixture.pass(HOUR);
    await expect(rollBack()).rejects.toThrow('has taken over');
    if (isLost) await loseOldKey();
    await fixture.pass(HOUR);
    await expectKeys([2], isLost ? [] : [2]);
    expect([fixture.states(key), await breaks()]).toEqual([['deactivated', 'active'], Number(isLost)]);
  },
);

it('lets an operator create another log key if the new one is lost after activation but before the log switches to it', async () => {
  await rotate();
  const { catalog, keys, tokens } = fixture.keys;
  await catalog.changeStates([catalog.find(key, 2)!], 'active');
  tokens[1]!.initialiseAgain('serial-new');
  await tokens[1]!.accept('serial-new');
  await keys.settled();
  await fixture.pass(HOUR);
  await fixture.keys.create(key, 'Ed25519');
  await signers.sync(keys);
  await expectKeys([3], []);
  expect(await breaks()).toBe(1);
});

it('refuses rollback and completes the rotation if the log has switched keys but the key catalog is out of date', async () => {
  await rotate();
  await fixture.rotating.rotations.pause(key, true);
  const { catalog, keys } = fixture.keys;
  await catalog.changeStates([catalog.find(key, 2)!], 'active');
  await signers.sync(keys);
  await catalog.changeStates([catalog.find(key, 2)!], 'pre-activation');
  await expect(signers.sync(keys)).rejects.toThrow('a key list has retired');
  await expect(rollBack()).rejects.toThrow('has taken over');
  await fixture.rotating.rotations.pause(key, false);
  await fixture.pass(HOUR);
  await expectKeys([2]);
});

it('refuses to rotate the audit log key if it is lost, the target token is unknown, or the switch would precede JWKS cache expiry', async () => {
  await expect(rotate({ token: 'three' })).rejects.toThrow('no token "three"');
  fixture.policyIs('keys: [{ id: p, keys: ["app/*"], publish: { as: app } }]');
  await expect(rotate({ overlapSeconds: 59 })).rejects.toThrow('--no-wait');
  fixture.keys.token.initialiseAgain('serial-new');
  await fixture.keys.token.accept('serial-new');
  await expect(rotate()).rejects.toThrow('keys create');
  expect([fixture.states(key), fixture.rotating.rotations.list()]).toEqual([['active'], []]);
});

describe('ES256 log keys', () => {
  const algorithms = () => fixture.keys.catalog.versions(key).flatMap((version) => version.algorithms);

  it('rotates from Ed25519 and back, across restarts, for a verifier that pinned the first key', async () => {
    for (const [i, algorithm] of ['ES256', '', 'EdDSA'].entries()) {
      await rotate({ algorithm });
      await expectKeys([i + 1, i + 2]);
      await log.close();
      await start();
      await fixture.pass(HOUR);
      await expectKeys([i + 2]);
      await checkReceipt();
    }
    expect([algorithms(), await breaks()]).toEqual([['Ed25519', 'ES256', 'ES256', 'Ed25519'], 0]);
  });

  it('after a rotation to ES256 is rolled back, the next rotation keeps the original Ed25519 algorithm', async () => {
    await rotate({ algorithm: 'ES256' });
    await rollBack();
    await rotate();
    expect(algorithms()).toEqual(['Ed25519', 'ES256', 'Ed25519']);
  });

  it.each([
    ['ES384', 'Ed25519 or ES256, not ES384'],
    ['A256GCM', 'A256GCM is for encrypt'],
    ['P-256', 'is not known'],
  ])(
    'refuses to rotate the audit log key to the algorithm %s, and creates no key version',
    async (algorithm, message) => {
      await expect(rotate({ algorithm })).rejects.toThrow(message);
      expect([algorithms(), fixture.rotating.rotations.list()]).toEqual([['Ed25519'], []]);
    },
  );

  it('suggests ES256 for a token without EdDSA', async () => {
    Object.assign(fixture.keys.tokens[1]!.info, { algorithms: ['ES256'] });
    await expect(rotate()).rejects.toMatchObject({
      message: expect.stringContaining('; use ES256 for the log key'),
      metadata: { remedy: expect.stringMatching(/lastmile audit rotate-key --token \S+ --algorithm ES256/) },
    });
  });
});

it.each(['RotateLogKey', 'RotateKey', 'ActivateKeyVersion'])(
  "rotating the audit log's signing key needs approval if the policy requires approval for %s",
  async (method) => {
    fixture.policyIs(`
approvers: [{ id: bob, spiffeId: none, keys: [{ method: sshsig, publicKey: "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEB" }] }]
groups: { officers: [bob] }
lifecycle: [{ id: agreed, ${guardingOnlyYaml([`Admin.${method}`])}, quorum: { approvals: 1, of: officers, within: 1h } }]`);
    await expect(rotate()).rejects.toMatchObject({ reason: 'APPROVAL_REQUIRED' });
    fixture.people.approve(fixture.people.asked[0]);
    await expect(rotate({ token: 'one' })).rejects.toMatchObject({ reason: 'APPROVAL_REQUIRED' });
    await expect(rotate({ algorithm: 'ES256' })).rejects.toMatchObject({ reason: 'APPROVAL_REQUIRED' });
    await rotate();
    await expectKeys([1, 2]);
  },
);

describe.each(['Ed25519', 'ES256'])(
  "when another broker in the cluster rotates the audit log's signing key to %s",
  (algorithm) => {
    const prepare = () => fixture.keys.administration.prepareNextLogKey('two', algorithm);
    const bring = (version: number, state: KeyState) =>
      fixture.keys.catalog.changeStates([fixture.keys.catalog.find(key, version)!], state);
    async function replace(version: number): Promise<void> {
      await bring(version + 1, 'active');
      await bring(version, 'deactivated');
    }

    it.each([
      ['missing the entire rotation', false, 1],
      ['seeing only the announcement', true, 1],
      ['missing two rotations', false, 2],
      ['seeing only the announcement of a key that has since been retired', true, 2],
    ])(
      'a broker adopts a rotated audit log signing key, and its log still verifies, after %s',
      async (_, isAnnounced, rotations) => {
        await expectKeys([1]);
        for (let version = 1; version <= rotations; version++) {
          await prepare();
          if (isAnnounced && version === 1) await signers.sync(fixture.keys.keys);
          await replace(version);
        }
        await log.close();
        await start(true);
        await expectKeys([rotations + 1]);
        await checkReceipt();
        expect(await breaks()).toBe(0);
      },
    );

    it('does not sign the new audit log key with a compromised old one, and records that the chain of trust is broken', async () => {
      await expectKeys([1]);
      await prepare();
      await replace(1);
      await bring(1, 'compromised');
      await log.close();
      await start(true);
      expect([await log.reader.loadKeyLists(), await breaks()]).toEqual([[], 1]);
    });
  },
);

it('tests the log key on demand to sign a checkpoint, and does not warn of it while it is untested', async () => {
  fixture.keys.keys.forget(fixture.keys.catalog.find(key, 0)!);
  expect(warningsOf(logKeyAlarms(key, fixture.keys))).toEqual([]);
  await expectKeys([1]);
  expect((await log.reader.getCheckpoint())!.note).toContain(`\n${log.size}\n`);
});

it('looks for the log key again after its token has dropped the handle', async () => {
  const { token, keys } = fixture.keys;
  const [before] = keys.bindings(`${key}#1`);
  token.fault = () => ({ reason: 'KEY_MISSING_ON_TOKEN', performed: 'no', ckr: 'CKR_KEY_HANDLE_INVALID' });
  await expect(signers.statements()!.sign('a.b')).rejects.toMatchObject({ reason: 'KEY_MISSING_ON_TOKEN' });
  token.fault = () => undefined;
  await expectKeys([1]);
  expect(keys.bindings(`${key}#1`)[0]!.object).not.toBe(before!.object);
});

it('signs with a copy of the log key if its first token refuses', async () => {
  const {
    catalog,
    tokens: [one, two],
  } = fixture.keys;
  const version = catalog.find(key, 0)!;
  two!.restore(one!.seenAnew());
  await catalog.addReplica(version, version.objects[0]!, two!.info.serial);
  one!.fault = () => ({ reason: 'KEY_UNUSABLE', performed: 'no', ckr: 'CKR_MECHANISM_INVALID' });
  expect(await signers.statements()!.sign('a.b')).toHaveLength(64);
});
