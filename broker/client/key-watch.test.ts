import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeAll, beforeEach, describe, expect, it } from 'vitest';
import { SvidIssuer, writeSvidFiles } from '../../test/fakes/identity/svid-files.ts';
import { type Answer, FakeBroker, refusal } from '../../test/fakes/network/fake-broker.ts';
import { connect, type LastmileClient } from './client.ts';

const BROKER = 'spiffe://example.org/lastmile/broker';

let issuer: SvidIssuer;
let directory: string;
let broker: FakeBroker;
let client: LastmileClient;
let asked: Record<string, unknown>[];
/** One response per request. The last one repeats. */
let answers: Answer[];

beforeAll(async () => {
  issuer = await SvidIssuer.create();
});
beforeEach(async () => {
  directory = mkdtempSync(join(tmpdir(), 'client-'));
  const svid = writeSvidFiles(
    directory,
    await issuer.issue('spiffe://example.org/ns/payments/sa/api'),
    issuer.certificate,
  );
  broker = await FakeBroker.start(await issuer.issue(BROKER), issuer.certificate);
  client = await connect({ target: broker.target, brokerId: BROKER, svid });
  asked = [];
  answers = [];
  broker.answers.set('WatchKeys', (request, call) => {
    asked.push(request);
    return (answers.length > 1 ? answers.shift()! : answers[0]!)(request, call);
  });
});
afterEach(async () => {
  client.close();
  await broker.stop();
  rmSync(directory, { recursive: true });
});

const now = (cursor: string, state: string, usedFrom = ''): Answer => {
  const version = { version: 2, state, algorithms: ['ES256'], kids: ['k'], jwks: ['{"kty":"EC"}'], usedFrom };
  return () => ({ cursor, keys: [{ key: 'a/b', purpose: 'sign', versions: [version] }] });
};
const never: Answer = async (_request, call) => {
  await call.cancelled;
  throw refusal('CANCELLED', 'no');
};

describe('watchKeys', () => {
  it('yields the current keys and then each change', async () => {
    const unchanged = () => ({ cursor: 'one', keys: [] });
    answers = [
      now('one', 'pre-activation', '2030-01-02T03:04:05.000Z'),
      unchanged,
      now('two', 'active'),
      never,
    ];
    const seen: unknown[] = [];
    for await (const { keys, leftOff } of client.watchKeys({ keys: ['a/b'] })) {
      expect(leftOff).toBe(0);
      seen.push(...keys.flatMap(({ versions }) => versions));
      if (seen.length === 2) break;
    }
    const common = { version: 2, algorithms: ['ES256'], kids: ['k'], jwks: [{ kty: 'EC' }] };
    expect(seen).toEqual([
      { ...common, state: 'pre-activation', usedFrom: new Date('2030-01-02T03:04:05Z') },
      { ...common, state: 'active', usedFrom: undefined },
    ]);
    expect(asked.map(({ cursor, keys }) => [cursor, keys])).toEqual([
      ['', ['a/b']],
      ['one', ['a/b']],
      ['one', ['a/b']],
    ]);
  });

  it('resumes from its cursor after a lost connection, BUSY and SVID_EXPIRED', async () => {
    const cut: Answer = async (_request, call) => {
      broker.cut();
      await call.cancelled;
      return {};
    };
    const late = (reason: string): Answer => {
      return () => {
        throw refusal(reason, 'no');
      };
    };
    answers = [now('one', 'active'), cut, late('BUSY'), late('SVID_EXPIRED'), now('two', 'suspended'), never];
    const states: string[] = [];
    for await (const { keys } of client.watchKeys()) {
      states.push(keys[0]!.versions[0]!.state);
      if (states.length === 2) break;
    }
    expect(states).toEqual(['active', 'suspended']);
    expect(asked.slice(1).every(({ cursor }) => cursor === 'one')).toBe(true);
  });

  it('throws permanent errors, and even transient ones before the first response', async () => {
    const frozen: Answer = () => {
      throw refusal('CREDENTIAL_FROZEN', 'no');
    };
    answers = [now('one', 'active'), frozen];
    const watch = client.watchKeys();
    await watch.next();
    await expect(watch.next()).rejects.toMatchObject({ reason: 'CREDENTIAL_FROZEN' });
    answers = [never];
    await expect(client.watchKeys({ deadlineMs: 50 }).next()).rejects.toMatchObject({
      reason: 'DEADLINE_EXCEEDED',
    });
  });

  it.each(['its signal', 'close'])(
    'finishes immediately and without an error when stopped by %s',
    async (how) => {
      answers = [now('one', 'active'), never];
      const stop = new AbortController();
      const watch = client.watchKeys({ signal: stop.signal });
      await watch.next();
      const next = watch.next();
      if (how === 'close') client.close();
      else stop.abort();
      expect(await next).toEqual({ done: true, value: undefined });
    },
  );
});
