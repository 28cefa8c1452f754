// @module-tag heavy

import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import { ABSENCE } from '../../../test/fakes/cluster/absences.ts';
import { cutOff, type KeysBroker, KeysCluster } from '../../../test/fakes/cluster/keys-cluster.ts';
import { once } from '../../../test/fakes/cluster/memory-cluster.ts';
import { announceCapabilities } from '../../state/capabilities/members.ts';
import { portOf } from '../../state/sqlite/port.ts';
import { AbsenceRows } from '../../state/tables/absence-rows.ts';
import { EncryptionRows } from '../../state/tables/encryption-rows.ts';
import { KeyAdministration } from '../key-administration.ts';
import { UnknownVersions } from '../unknown/unknown-versions.ts';

let all: KeysCluster;
let a: KeysBroker;
let b: KeysBroker;

beforeEach(async () => {
  all = new KeysCluster();
  [a, b] = await all.two();
});
afterEach(() => all[Symbol.asyncDispose]());

const proven = (broker: KeysBroker, id: string) => once(broker, () => broker.keys.bindings(id).length === 1);

describe('an ES256 audit log signing key in a cluster', () => {
  it('a key created at one broker becomes active and usable at the other', async () => {
    await a.create('lastmile/log', 'ES256');
    await proven(b, 'lastmile/log#1');
    expect(b.states('lastmile/log')).toEqual(['active']);
  });
});

describe('key creation in a cluster', () => {
  it('calls no token while a member is absent, and a rotation resumes afterwards', async () => {
    await a.create('k');
    const absences = portOf(AbsenceRows, a.store);
    await absences.begin(['gone'], ABSENCE);
    const generated = () => a.token.calls.filter(({ method }) => method === 'generate').length;
    const before = generated();
    await expect(a.create('j')).rejects.toThrow('absent since a database failover');
    const rotation = await a.rotations.begin({ key: 'k', by: 'alice', reason: 'drill' });
    expect(rotation.problem).toMatch('absent since a database failover');
    expect([
      generated(),
      a.audit.entries.filter(({ operation }) => operation === 'Admin.PrepareKeyVersion'),
    ]).toEqual([before, []]);
    await absences.end('gone', [ABSENCE.epoch]);
    a.rotations.recheck();
    await once(a, () => a.states('k').length === 2);
  });

  it('the other broker self-tests a new AES-GCM key and reserves part of its encryption limit in advance', async () => {
    await a.create('k', 'A256GCM');
    await proven(b, 'k#1');
    expect(b.audit.of('key-proof')).toMatchObject([{ key: 'k', version: 1, decision: 'allow' }]);
    await once(b, () => new EncryptionRows(b.store).reserved('k', 1) === 65_536 + 4096);
    await cutOff(b);
    await b.encryptions.take('k', 1);
  });

  it.each(['generate', 'bind'] as const)(
    'if two brokers create the same key, the one still in its %s step fails with CONFLICT and leaves no token object',
    async (call) => {
      const held = b.token.hold(call);
      const losing = b.create('k').catch((error: unknown) => error);
      await held.reached;
      const winning = a.create('k');
      await once(b, () => b.states('k').length === 1);
      held.release();
      expect(await losing).toMatchObject({
        reason: 'CONFLICT',
        message: expect.stringContaining('another broker'),
      });
      const { ckaId } = (await winning).objects[0]!;
      expect(all.token.objects).toEqual([ckaId]);
      expect([a.states('k'), b.states('k')]).toEqual([['active'], ['active']]);
      await proven(b, 'k#1');
      const { object } = b.keys.bindings('k#1')[0]!;
      const data = Buffer.alloc(32);
      await b.token.sign({ object, algorithm: 'ES256', data }, { deadline: Number.POSITIVE_INFINITY });
      expect(b.token.calls.at(-1)).toMatchObject({ ckaId });
    },
  );

  it('generates no key while the database is unavailable', async () => {
    await cutOff(a);
    await expect(a.create('k')).rejects.toMatchObject({ reason: 'STATE_UNAVAILABLE', performed: 'no' });
    expect(a.token.count('generate')).toBe(0);
  });

  it('keeps a newly generated key on the token if it is unknown whether the database recorded the key', async () => {
    const { append } = a.line;
    a.line.mishap = 'answer lost';
    a.line.append = (appending) => append(appending).finally(() => (a.line.isCut = true));
    await expect(a.create('k')).rejects.toMatchObject({ reason: 'STATE_UNAVAILABLE', performed: 'unknown' });
    await proven(b, 'k#1');
    expect(all.token.objects).toHaveLength(1);
    a.line.append = append;
    await cutOff(a, false);
    await proven(a, 'k#1');
  });
});

describe('a version that a peer has generated and not recorded yet', () => {
  async function race() {
    await a.create('k');
    await proven(b, 'k#1');
    const held = b.token.hold('bind');
    const atPeer = b.administration.prepareNext('k', []).catch((error: unknown) => error);
    await held.reached;
    const peers = { catchUp: vi.fn(() => a.sharedKeys.catchUp()) };
    const unknown = new UnknownVersions({ ...a, peers });
    const administration = new KeyAdministration(
      a.catalog,
      a.keys,
      a.encryptions,
      'lastmile/log',
      undefined,
      a.sharedKeys,
      undefined,
      unknown,
    );
    return { held, atPeer, peers, unknown, administration };
  }

  it('is awaited, and raises no alert', async () => {
    const { held, atPeer, peers, unknown, administration } = await race();
    const here = administration.prepareNext('k', []).catch((error: unknown) => error);
    await vi.waitFor(() => expect(peers.catchUp).toHaveBeenCalled(), 10_000);
    expect(unknown.alerts().size).toBe(0);
    held.release();
    expect(await atPeer).toMatchObject({ version: 2 });
    expect(await here).toMatchObject({ reason: 'CONFLICT' });
    expect(unknown.known()).toEqual([]);
  });

  it('fails with CONFLICT once its number was skipped', async () => {
    const { held, atPeer, unknown, administration } = await race();
    // Nobody waits for a dismissed object.
    unknown.isDismissed = () => true;
    await administration.prepareNext('k', []);
    held.release();
    expect(await atPeer).toMatchObject({ reason: 'CONFLICT' });
    expect(b.catalog.versions('k').map(({ version }) => version)).toEqual([1, 3]);
  });
});

describe('key version restrictions in a cluster', () => {
  beforeEach(() => a.create('k', 'A256GCM').then(() => b.cluster.catchUp()));

  it('replicates suspension and resumption, and notifies catalog listeners', async () => {
    const told: (string | undefined)[] = [];
    b.catalog.follow((key) => told.push(key));
    await a.lifecycle.change('suspend', 'k', 1);
    await b.cluster.catchUp();
    expect([b.states('k'), told]).toEqual([['suspended'], ['k']]);
    await b.lifecycle.change('resume', 'k', 1);
    await a.cluster.catchUp();
    expect(a.states('k')).toEqual(['active']);
  });

  it('suspends a deactivated version once every member can, and each resumes it as deactivated', async () => {
    await a.lifecycle.change('deactivate', 'k', 1);
    await expect(a.lifecycle.change('suspend', 'k', 1)).rejects.toMatchObject({
      metadata: { cause: 'member-outdated' },
    });
    expect(a.states('k')).toEqual(['deactivated']);
    announceCapabilities(b.cluster);
    b.cluster.announce();
    await once(a, () => a.cluster.peers().every(({ reports }) => reports['features'] !== undefined));
    await a.lifecycle.change('suspend', 'k', 1);
    await b.cluster.catchUp();
    expect(b.states('k')).toEqual(['suspended']);
    await b.lifecycle.change('resume', 'k', 1);
    await a.cluster.catchUp();
    expect([a.states('k'), b.states('k')]).toEqual([['deactivated'], ['deactivated']]);
  });

  it('a compromise marked during a database outage survives a restart and replicates later', async () => {
    await cutOff(b);
    expect(await b.lifecycle.change('compromise', 'k', 1)).toMatchObject({ state: 'compromised' });
    await a.lifecycle.change('deactivate', 'k', 1);
    await all.stop(b);
    const journal = Object.assign(all.members.database.connect(), { isCut: true });
    b = await all.start('b', { store: b.store, journal });
    expect(b.catalog.find('k', 1)).toMatchObject({
      state: 'compromised',
      compromisedAt: expect.stringMatching(/Z$/),
    });
    await expect(b.lifecycle.change('resume --still-decrypt', 'k', 1)).rejects.toMatchObject({
      reason: 'STATE_UNAVAILABLE',
    });
    journal.isCut = false;
    await once(a, () => a.catalog.isNextAwaited('k'));
    expect(a.states('k')).toEqual(['compromised']);
  });

  it('a version stays compromised when a disconnected broker reconnects and replicates its earlier deactivation of that version', async () => {
    await cutOff(b);
    await b.lifecycle.change('deactivate', 'k', 1);
    await a.lifecycle.change('compromise', 'k', 1);
    await cutOff(b, false);
    await once(b, () => b.states('k')[0] === 'compromised');
    await a.cluster.catchUp();
    expect(a.states('k')).toEqual(['compromised']);
  });

  it("a version stays compromised if another broker marks it so while a call to resume it awaits the database's response", async () => {
    await a.lifecycle.change('suspend', 'k', 1);
    a.store.sharing = {
      call: async (Rows, method, parameters) => {
        const outcome = await a.cluster.call(Rows, method, parameters);
        if (method !== 'changeStates') return outcome;
        await b.cluster.catchUp();
        await b.lifecycle.change('compromise', 'k', 1);
        await a.cluster.catchUp();
        return outcome;
      },
    };
    await a.lifecycle.change('resume', 'k', 1);
    await a.cluster.catchUp();
    expect(a.states('k')).toEqual(['compromised']);
  });

  it('enforces min_decrypt_version at the other broker', async () => {
    await a.minDecrypt.change('k', 1, 2);
    await b.cluster.catchUp();
    expect(b.minDecrypt.rejectionReason(b.catalog.find('k', 1))).toMatchObject({ reason: 'KEY_UNUSABLE' });
  });
});

describe('a key or token missing at only one broker', () => {
  it('blocks activation of a key version that another broker cannot find on its token', async () => {
    await a.create('k');
    await proven(b, 'k#1');
    b.token.fault = ({ kind }) =>
      kind === 'bind' ? { reason: 'KEY_MISSING_ON_TOKEN', performed: 'no' } : undefined;
    await a.administration.prepareNext('k', []);
    await expect(a.lifecycle.change('activate', 'k', 2)).rejects.toThrow('broker b uses the key');
    b.token.fault = () => undefined;
    await a.lifecycle.change('activate', 'k', 2);
    expect(b.keys.bindings('k#2')).toHaveLength(1);
  });

  it("refuses to treat a token or the audit log's signing key as lost while another broker can still reach it", async () => {
    await a.create('lastmile/log', 'Ed25519');
    a.token.knownSerial = 'another';
    await expect(a.administration.takeOff('serial-one', [])).rejects.toThrow('broker b has a token');
    await expect(a.create('lastmile/log', 'Ed25519')).rejects.toThrow('is not lost: broker b');
    expect(a.states('lastmile/log')).toEqual(['active']);
  });
});
