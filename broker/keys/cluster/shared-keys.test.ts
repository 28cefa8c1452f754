import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { z } from 'zod';
import { cutOff, type KeysBroker, KeysCluster } from '../../../test/fakes/keys-cluster.ts';
import { once } from '../../../test/fakes/memory-cluster.ts';
import { EncryptionRows } from '../../state/tables/encryption-rows.ts';

let all: KeysCluster;
let a: KeysBroker;
let b: KeysBroker;

beforeEach(async () => {
  all = new KeysCluster();
  [a, b] = await all.two();
});
afterEach(() => all[Symbol.asyncDispose]());

const proven = (broker: KeysBroker, id: string) => once(broker, () => broker.keys.bindings(id).length === 1);

describe('an ES256 log key', () => {
  it('is refused, leaving no object, until every running broker confirms that it supports one', async () => {
    const topic = { name: 'ecdsa-log-key', words: '', question: z.null(), answer: z.boolean() };
    b.sharedKeys.questions.answer(topic, () => false);
    await expect(a.create('lastmile/log', 'ES256')).rejects.toThrow('upgrade all brokers first');
    expect([a.states('lastmile/log'), all.token.objects]).toEqual([[], []]);
  });

  it('is bound at the other broker', async () => {
    await a.create('lastmile/log', 'ES256');
    await proven(b, 'lastmile/log#1');
    expect(b.states('lastmile/log')).toEqual(['active']);
  });
});

describe('a key that is made at one broker', () => {
  it('is proven on the tokens of the other, which has encryptions in hand', async () => {
    await a.create('k', 'A256GCM');
    await proven(b, 'k#1');
    expect(b.audit.of('key-proof')).toMatchObject([{ key: 'k', version: 1, decision: 'allow' }]);
    await once(b, () => new EncryptionRows(b.store).reserved('k', 1) === 65_536 + 4096);
    await cutOff(b);
    await b.encryptions.take('k', 1);
  });

  it.each(['generate', 'bind'] as const)(
    'wins against one whose %s is under way at the other',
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

  it('is not begun without the database', async () => {
    await cutOff(a);
    await expect(a.create('k')).rejects.toMatchObject({ reason: 'STATE_UNAVAILABLE', performed: 'no' });
    expect(a.token.count('generate')).toBe(0);
  });

  it('keeps its objects when nobody knows whether the catalog has it', async () => {
    const { append } = a.line;
    a.line.mishap = 'answer lost';
    a.line.append = (appending) => append(appending).finally(() => (a.line.isCut = true));
    await expect(a.create('k')).rejects.toMatchObject({ reason: 'STATE_UNAVAILABLE', performed: 'unknown' });
    await proven(b, 'k#1');
    expect(all.token.objects).toHaveLength(1);
    a.line.append = append;
    await cutOff(a, false);
    await proven(a, 'k#1');
  }, 30_000);
});

describe('a version that is taken out of use', () => {
  beforeEach(() => a.create('k', 'A256GCM').then(() => b.cluster.catchUp()));

  it('is so at the other, whose followers are told, and comes back there', async () => {
    const told: (string | undefined)[] = [];
    b.catalog.follow((key) => told.push(key));
    await a.lifecycle.change('suspend', 'k', 1);
    await b.cluster.catchUp();
    expect([b.states('k'), told]).toEqual([['suspended'], ['k']]);
    await b.lifecycle.change('resume', 'k', 1);
    await a.cluster.catchUp();
    expect(a.states('k')).toEqual(['active']);
  });

  it('is so without the database, over a restart, and at the other when that is back', async () => {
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
    await once(a, () => a.states('k')[0] === 'compromised');
    expect(a.catalog.isNextAwaited('k')).toBe(true);
  });

  it('allows no more for a restriction that comes late', async () => {
    await cutOff(b);
    await b.lifecycle.change('deactivate', 'k', 1);
    await a.lifecycle.change('compromise', 'k', 1);
    await cutOff(b, false);
    await once(b, () => b.states('k')[0] === 'compromised');
    await a.cluster.catchUp();
    expect(a.states('k')).toEqual(['compromised']);
  });

  it('is not active again for a resumption whose answer comes after a later compromise', async () => {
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

  it('decrypts at neither below min_decrypt_version', async () => {
    await a.minDecrypt.change('k', 1, 2);
    await b.cluster.catchUp();
    expect(b.minDecrypt.objection(b.catalog.find('k', 1))).toMatchObject({ reason: 'KEY_UNUSABLE' });
  });
});

describe('what is gone at one broker alone', () => {
  it('keeps a version from being activated', async () => {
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

  it("is not given up for all: neither a token nor the log's key", async () => {
    await a.create('lastmile/log', 'Ed25519');
    a.token.knownSerial = 'another';
    await expect(a.administration.takeOff('serial-one', [])).rejects.toThrow('broker b has a token');
    await expect(a.create('lastmile/log', 'Ed25519')).rejects.toThrow('is not lost: broker b');
    expect(a.states('lastmile/log')).toEqual(['active']);
  });
});
