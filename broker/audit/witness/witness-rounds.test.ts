import { afterEach, beforeEach, describe, expect, test, vi } from 'vitest';
import { AuditLogFixture, draftOf, ORIGIN } from '../../../test/fakes/audit/audit-log-fixture.ts';
import { FakeClock } from '../../../test/fakes/audit/fake-clock.ts';
import { FakeStorage } from '../../../test/fakes/audit/fake-storage.ts';
import { makeLogSigner } from '../../../test/fakes/audit/log-signer.ts';
import { FakeWitness, witnessPolicyText } from '../../../test/fakes/audit/witness.ts';
import { expectAlarm, expectRemedy } from '../../../test/fakes/monitoring/alarms.ts';
import { signNote } from '../publish/signers.ts';
import type { Sequencer } from '../sequencer.ts';
import { formatTreeHead } from '../tlog/checkpoint.ts';
import { EMPTY_ROOT } from '../tlog/hash.ts';
import { parseTlogProof } from '../tlog/tlog-proof.ts';
import { verifyLog } from '../tlog/verify/verify-log.ts';
import { parseWitnessPolicy } from '../tlog/witness/policy.ts';
import { checkWitnesses } from '../tlog/witness/quorum.ts';
import { readIfPresent } from '../write/storage.ts';
import type { AddCheckpoint } from './witness-client.ts';
import { WitnessRecord } from './witness-record.ts';
import { WitnessRounds } from './witness-rounds.ts';

let fixture: AuditLogFixture;
let clock: FakeClock;
let a: FakeWitness;
let b: FakeWitness;
let c: FakeWitness;
/** Stubs that replace witnesses, by name. */
let instead: Record<string, AddCheckpoint>;
let log: Sequencer;
let rounds: WitnessRounds;

const twoOfThree = () => parseWitnessPolicy(witnessPolicyText([a, b, c], 2));
const never = () => new Promise<never>(() => undefined);
const problems = () => rounds.status().map(({ problem }) => problem);
const turn = () => new Promise(setImmediate);

async function start(policy = twoOfThree()): Promise<void> {
  log = await fixture.open();
  rounds = new WitnessRounds({
    policy: { ...policy, path: 'policy', sha256: policy.witnesses.map(({ name }) => name).join('') },
    log,
    record: await WitnessRecord.open(log),
    storage: fixture.storage,
    send: async (witness, request) =>
      instead[witness.name]?.(witness, request) ??
      [a, b, c].find(({ name }) => name === witness.name)!.addCheckpoint(request),
    clock,
    onWarning: () => undefined,
  });
  log.reader.setCosigning(rounds);
}

async function stop(): Promise<void> {
  await rounds.close();
  await log.close();
}

async function grow(count: number): Promise<void> {
  await Promise.all(Array.from({ length: count }, () => log.append(draftOf('payments'))));
  await log.publish();
  clock.advance(200);
}

async function growAndSubmit(count: number): Promise<void> {
  await grow(count);
  await rounds.submit();
  await turn();
}

async function witnessesOfReceipt(leafIndex = log.size - 1) {
  return checkWitnesses(parseTlogProof((await log.reader.getReceipt(leafIndex))!).checkpoint, twoOfThree());
}

/** Restarts with a different history under the same origin and key. */
async function startAnew(): Promise<void> {
  await stop();
  fixture.storage = new FakeStorage();
  await start();
}

beforeEach(async () => {
  [fixture, clock, instead] = [new AuditLogFixture(), new FakeClock(), {}];
  [a, b, c] = [new FakeWitness('a'), new FakeWitness('b'), new FakeWitness('c')];
  await start();
  await growAndSubmit(9);
});
afterEach(async () => {
  await rounds.close();
  await fixture.close();
});

describe('receipts', () => {
  test('obtains a witness quorum while one witness hangs, with one cosigning request for many receipts', async () => {
    instead['c'] = never;
    const asked = vi.spyOn(a, 'addCheckpoint');
    await grow(300);
    for (const found of await Promise.all([20, 200, 300].map((leaf) => witnessesOfReceipt(leaf))))
      expect(found).toMatchObject({ isWitnessed: true, missing: ['c'] });
    expect(asked).toHaveBeenCalledTimes(1);
  });

  test('waits at most three seconds for cosignatures', async () => {
    instead = { b: never, c: never };
    await grow(1);
    const receipt = witnessesOfReceipt();
    await turn();
    clock.advance(3000);
    expect((await receipt).isWitnessed).toBe(false);
  });

  test('returns a receipt without waiting for cosignatures if too few witnesses are reachable, and collects them later', async () => {
    b.isDown = c.isDown = true;
    await growAndSubmit(1);
    expect((await witnessesOfReceipt()).isWitnessed).toBe(false);
    expect(log.failure).toBeUndefined();
    b.isDown = false;
    clock.advance(5000);
    await expect.poll(() => rounds.witnessed?.treeSize).toBe(log.size);
  });

  test('keeps earlier cosignatures across a restart while witnesses are down', async () => {
    await stop();
    a.isDown = b.isDown = c.isDown = true;
    await start();
    await growAndSubmit(1);
    expect((await witnessesOfReceipt(3)).isWitnessed).toBe(true);
  });

  test('ignores witness cosignatures from before a log key change, and warns about witnesses that do not yet trust the next log key', async () => {
    const next = makeLogSigner(ORIGIN);
    b.logKeys = c.logKeys = [fixture.signer.verifierKey];
    log.setSigner(next);
    await growAndSubmit(1);
    expect((await witnessesOfReceipt(3)).isWitnessed).toBe(false);
    log.setSigner(fixture.signer, next);
    await growAndSubmit(1);
    expect(rounds.lacksQuorum).toBe(false);
    expect(problems().map((problem) => problem.includes('next key'))).toEqual([false, true, true]);
  });
});

describe('a log that its witnesses contradict', () => {
  test.each([
    ['shorter than', 4, "it has cosigned 10 entries, and this log's checkpoint has 5"],
    ['the same size as', 9, "it has cosigned 10 entries that are not this log's"],
    ['longer than', 30, "it has cosigned 10 entries that are not this log's"],
  ])(
    'refuses new entries if the log has forked and is %s the tree that the witnesses cosigned',
    async (_, count, why) => {
      await startAnew();
      await growAndSubmit(count);
      await expect(log.append(draftOf('payments'))).rejects.toMatchObject({
        reason: 'AUDIT_INCONSISTENT',
        message: expect.stringContaining(why),
      });
    },
  );

  test('keeps refusing appends while those witnesses are unreachable, until an audited policy change removes them', async () => {
    c.isDown = true;
    await startAnew();
    await growAndSubmit(1);
    await stop();
    a.isDown = b.isDown = true;
    await start();
    await growAndSubmit(1);
    expect(log.failure?.reason).toBe('AUDIT_INCONSISTENT');
    await stop();
    await start(parseWitnessPolicy(witnessPolicyText([c])));
    await growAndSubmit(1);
    expect(log.failure).toBeUndefined();
    const recorded = await log.reader.query({ operation: 'log.witnesses' });
    expect(recorded.map(({ entry }) => `${entry.decision} ${entry.detail?.['witnesses']}`)).toEqual([
      'allow c',
      'deny a,b,c',
    ]);
  });

  test('the audit log keeps running, and reports the conflict, if one witness contradicts it but a quorum of others cosigns', async () => {
    instead['c'] = async () => ({ status: 409, body: '999999\n' });
    await growAndSubmit(1);
    b.isDown = true;
    await growAndSubmit(1);
    expect(log.failure).toBeUndefined();
    expect(problems()[2]).toContain('rolled back or forked');
  });
});

test.each<[string, (checkpoint: string) => [number, string]]>([
  ['no cosignature', () => [200, '']],
  ["another witness's cosignature", (checkpoint) => [200, a.cosign(checkpoint)]],
  ['a cosignature of an older tree', () => [200, b.cosign(rounds.witnessed!.note)]],
  ['injected note text', (checkpoint) => [200, `\n${b.cosign(`${checkpoint}\n${a.cosign(checkpoint)}`)}`]],
  ['an invalid tree size', () => [409, '\u001b[2J']],
  ['endless conflicts', () => [409, '3\n']],
])(
  'a witness response with %s neither counts towards the quorum nor halts the audit log',
  async (_, answer) => {
    c.isDown = true;
    instead['b'] = async (_witness, request) => {
      const [status, body] = answer(request.slice(request.indexOf('\n\n') + 2));
      return { status, body };
    };
    await growAndSubmit(1);
    expect([rounds.lacksQuorum, rounds.witnessed?.treeSize, log.failure]).toEqual([true, 10, undefined]);
    expect(problems()[1]).toMatch(/^does not cosign: [ -~]+$/);
  },
);

describe('offline verification with a witness policy', () => {
  const verify = (replaced: Record<string, string | undefined> = {}) =>
    verifyLog({
      read: async (path) => {
        if (!(path in replaced)) return await readIfPresent(fixture.storage, path);
        return replaced[path] === undefined ? undefined : Buffer.from(replaced[path]);
      },
      verifierKeys: [fixture.signer.verifierKey],
      witnessPolicy: twoOfThree(),
    });

  test('reports the witnessed size and the entries beyond it', async () => {
    await grow(4);
    const report = await verify();
    expect(report).toMatchObject({ verdict: 'sound', witnessed: true, witnessedSize: 10 });
    expect(report.findings.map(({ message }) => message).join()).toContain(
      'the last 5 entries are newer than the witnessed',
    );
  });

  test('fails if the witnesses cosigned only the checkpoint of an empty log, which proves nothing about later entries', async () => {
    const empty = await signNote(formatTreeHead({ origin: ORIGIN, treeSize: 0, rootHash: EMPTY_ROOT }), [
      fixture.signer,
    ]);
    expect((await verify({ witnessed: empty + a.cosign(empty) + b.cosign(empty) })).verdict).toBe('changed');
  });

  test('fails without cosignatures, and with those of another origin or history', async () => {
    const { note } = rounds.witnessed!;
    const foreign = (await log.reader.getCheckpoint())!.note.replace(ORIGIN, 'other');
    const refused = { verdict: 'changed', witnessed: false };
    expect(await verify({ witnessed: undefined })).toMatchObject(refused);
    expect(await verify({ witnessed: foreign + a.cosign(foreign) + b.cosign(foreign) })).toMatchObject(
      refused,
    );
    await startAnew();
    await grow(2);
    expect(await verify({ witnessed: note })).toMatchObject({ verdict: 'incomplete', witnessed: false });
    await grow(20);
    expect(await verify({ witnessed: note })).toMatchObject(refused);
  });
});

test('a round that throws does not stop later rounds', async () => {
  vi.spyOn(log.reader, 'getCheckpoint').mockRejectedValueOnce(new Error('unexpected'));
  const failed = expect(rounds.submit()).rejects.toThrow('unexpected');
  await turn();
  clock.advance(200);
  await failed;
  await turn();
  await growAndSubmit(1);
  expect(rounds.witnessed?.treeSize).toBe(log.size);
});

test('raises an alarm for each fault of a witness, until it is repaired', async () => {
  const alarms = () => growAndSubmit(1).then(() => rounds.alarms());
  b.isDown = c.isDown = true;
  await expectRemedy('witness-quorum-missing', alarms, () => {
    b.isDown = false;
  });
  await expectRemedy('witness-failing', alarms, () => {
    c.isDown = false;
  });
  const next = makeLogSigner(ORIGIN);
  b.logKeys = [fixture.signer.verifierKey];
  log.setSigner(fixture.signer, next);
  await expectRemedy('witness-lacks-next-key', alarms, () => b.logKeys.push(next.verifierKey));
  instead['c'] = async () => ({ status: 409, body: '999999\n' });
  expect((await expectAlarm('witness-conflict', await alarms())).about).toEqual(['c']);
});

test('witnesses that have never cosigned are a fault, and not the risk of having none', async () => {
  a.isDown = b.isDown = c.isDown = true;
  await startAnew();
  expect(rounds.alarms()).toMatchObject([
    {
      id: 'witness-quorum-missing',
      summary: 'log is not witnessed: it proves nothing against the holder of its key',
    },
  ]);
});
