import { X509Certificate } from 'node:crypto';
import { describe, expect, test } from 'vitest';
import { parseSpiffeId } from '../../../../policy/names/spiffe-id.ts';
import { expectAlarm } from '../../../../test/fakes/monitoring/alarms.ts';
import { createTestPki } from '../../../../test/fakes/pki.ts';
import { alarm } from '../../../common/alarms/alarm.ts';
import { incidentsOf, withCauses } from '../../../common/alarms/causes.ts';
import { credentialKeyOf } from '../../../identity/credential-key.ts';
import { refusedWorkloadAlarms } from './alarm.ts';
import { RefusedWorkloads } from './refused-workloads.ts';

const DAY_MS = 86_400_000;
const id = (name: string) => `spiffe://example.org/${name}`;
const names = (count: number, prefix = 'w') => Array.from({ length: count }, (_, i) => `${prefix}${i}`);
const pki = await createTestPki({ trustDomain: 'example.org' });
const [certificate] = (await pki.issue({ spiffeId: id('any'), selfSigned: true })).chain;
const PEER = { peer: '127.0.0.1:1', certificate };
const PEER_KEY = credentialKeyOf(new X509Certificate(certificate).publicKey);

function svid(name: string, { key = `key of ${name}`, ca = 'ca' } = {}) {
  return {
    spiffeId: parseSpiffeId(id(name)),
    credential: { type: 'x509-svid', keySha256: key, authorityKeys: [ca] },
  };
}

function job(name: string, { key = 'a new key', issuer = 'idp', kind = 'oidc' } = {}) {
  const attested = { evidence: [{ kind, issuer }] };
  return { spiffeId: parseSpiffeId(id(name)), credential: { type: 'issued', keySha256: key, attested } };
}

function broker() {
  let now = 0;
  const frozen = new Set<string>();
  const withoutRule = new Set<string>();
  const provider = { isDown: true };
  const monitor = new RefusedWorkloads({
    hasAccess: (spiffeId) => !withoutRule.has(spiffeId),
    freezes: { isFrozen: (kind, name) => frozen.has(`${kind} ${name}`) },
    now: () => now,
  });
  const pass = (ms: number) => {
    now += ms;
  };
  return {
    monitor,
    frozen,
    withoutRule,
    provider,
    pass,
    serve: (...all) => {
      for (const one of all) monitor.requestEnded(typeof one === 'string' ? svid(one) : one, undefined);
    },
    refuse: (name: string, fault?: string, key = `key of ${name}`) =>
      monitor.handshakeRefused({
        reason: 'expired',
        key,
        chain: { spiffeId: id(name), root: 'root', fault },
      }),
    refuseLogin: (name: string) =>
      monitor.loginRefused(PEER, {
        fault: 'keys-unavailable',
        provider: 'idp',
        setting: 'attestation.issuers[idp]',
        claimedId: id(name),
        isOngoing: () => provider.isDown,
      }),
    repeat: (attempt: () => void, times = 12, pauseMs = 1_000) => {
      for (let i = 0; i < times; i++) {
        pass(pauseMs);
        attempt();
      }
    },
    alarms: () => refusedWorkloadAlarms(monitor.lockedOut()),
    named: () => monitor.lockedOut().map(({ workload }) => workload.spiffeId.id),
  };
}

describe('a fault that retiring a client cannot cause', () => {
  test.each(['root-expired', 'intermediate-expired', 'not-yet-valid'])(
    '%s raises the alarm for one of 2,000 workloads, until it is served',
    async (fault) => {
      const b = broker();
      b.serve('orders', ...names(1999));
      b.repeat(() => b.refuse('orders', fault), 10);
      expect(b.alarms()).toEqual([]);
      b.repeat(() => b.refuse('orders', fault), 1);
      expect(await expectAlarm('workloads-refused', b.alarms())).toMatchObject({ about: [id('orders')] });
      b.monitor.requestEnded(svid('orders'), 'SVID_UNTRUSTED');
      expect(b.named()).toHaveLength(1);
      b.monitor.requestEnded(svid('orders'), 'POLICY_DENIED');
      expect(b.alarms()).toEqual([]);
    },
  );

  test('a removed root raises the alarm for the usual caller or two clients, but not for one straggler', () => {
    const b = broker();
    b.serve('orders', 'reports', ...names(1998));
    b.repeat(() => b.refuse('orders', 'root-removed'));
    expect(b.named()).toEqual([]);
    b.repeat(() => {
      for (const name of ['orders', 'reports']) b.refuse(name, 'root-removed');
    });
    expect(b.named()).toEqual([id('orders'), id('reports')]);
    const alone = broker();
    alone.serve('orders');
    alone.repeat(() => alone.refuse('orders', 'root-removed'));
    expect(alone.named()).toEqual([id('orders')]);
  });

  test('the alarm ends when the refusals stop, and outlasts the pauses of a client that backs off', () => {
    const b = broker();
    b.serve('orders');
    b.repeat(() => b.refuse('orders', 'root-expired'));
    b.pass(45_000);
    expect(b.named()).toEqual([]);
    b.repeat(() => b.refuse('orders', 'root-expired'), 3 * 720, 120_000);
    b.pass(150_000);
    expect(b.named()).toEqual([id('orders')]);
    expect(b.monitor.countLockedOutBy('root')).toBe(1);
    expect(b.monitor.countLockedOutBy('another root')).toBe(0);
  });

  test('names the commonest reason and a few workloads', () => {
    const b = broker();
    b.serve('first', ...names(20));
    b.repeat(() => {
      b.refuse('first', 'root-expired');
      for (const name of names(20)) b.refuse(name, 'root-removed');
    });
    const [{ summary, about }] = b.alarms();
    expect(summary).toMatch(
      /^21 recently served workloads .*w2 and 18 more\): for 20 of them, .* was removed/,
    );
    expect(about).toHaveLength(16);
  });
});

describe("a workload's own certificate", () => {
  test('one or two retired clients raise nothing, even while the other workloads are idle', () => {
    const b = broker();
    b.serve('a', 'b', 'retired', 'retired-too');
    b.repeat(() => b.refuse('retired'), 1000);
    expect(b.named()).toEqual([]);
    b.repeat(() => {
      b.serve('a', 'b');
      b.refuse('retired');
      b.refuse('retired-too');
    });
    expect(b.named()).toEqual([]);
  });

  test('a retired workload with two replicas raises nothing, although its issuer has no other', () => {
    const b = broker();
    b.serve(svid('retired', { ca: 'earlier' }), ...names(20));
    const chain = { spiffeId: id('retired'), root: 'root' };
    b.repeat(() => {
      for (const key of ['one', 'two']) b.monitor.handshakeRefused({ reason: 'expired', key, chain });
    });
    expect(b.named()).toEqual([]);
  });

  test('the usual caller raises the alarm, until others are served in its place', () => {
    const b = broker();
    b.serve(...names(5));
    b.repeat(() => b.serve('orders'), 20);
    b.repeat(() => b.refuse('orders'));
    expect(b.named()).toEqual([id('orders')]);
    b.repeat(() => b.serve('successor'), 4);
    expect(b.named()).toEqual([]);
  });

  test('most workloads of one issuer raise the alarm while those of another are served', () => {
    const b = broker();
    b.serve(svid('a', { ca: 'stopped' }), svid('b', { ca: 'stopped' }));
    b.repeat(() => {
      b.serve(...names(50));
      for (const name of ['a', 'b']) b.refuse(name);
    });
    expect(b.named()).toEqual([id('a'), id('b')]);
  });

  test.each([
    [9, 0],
    [10, 10],
  ])('%i of 2,000 workloads lock out %i', (count, expected) => {
    const b = broker();
    b.serve(...names(2000));
    b.repeat(() => {
      for (const name of names(count)) b.refuse(name);
    });
    expect(b.named()).toHaveLength(expected);
  });

  test("counts requests that the broker's own clock refuses, and stands under that clock's alarm", () => {
    const b = broker();
    b.serve('orders');
    b.repeat(() => b.monitor.requestEnded(svid('orders'), 'SVID_EXPIRED'));
    const clock = alarm('clock-stepped', { summary: 'stepped', remedy: [{ untilMs: 1 }] });
    expect(withCauses([...b.alarms(), clock])[0].cause).toMatchObject({ id: 'clock-stepped' });
  });

  test('a served key counts without a chain, for two days', () => {
    for (const [idleMs, expected] of [
      [DAY_MS, [id('orders')]],
      [2 * DAY_MS, []],
    ]) {
      const b = broker();
      b.serve('orders');
      b.pass(idleMs);
      b.serve(svid('orders', { key: 'a newer key' }));
      b.repeat(() => b.monitor.handshakeRefused({ reason: 'untrusted', key: 'key of orders' }));
      expect(b.named()).toEqual(expected);
    }
  });
});

describe('what raises nothing', () => {
  test('an unknown key, or a workload that was never served, was only denied, or was served long ago', () => {
    const b = broker();
    b.serve('old');
    b.pass(2 * DAY_MS);
    b.serve('orders');
    b.monitor.requestEnded(svid('denied'), 'POLICY_DENIED');
    b.withoutRule.add(id('ruleless'));
    b.serve('ruleless');
    b.withoutRule.clear();
    b.repeat(() => {
      b.monitor.handshakeRefused({ reason: 'untrusted', key: 'unknown' });
      for (const name of ['old', 'new', 'denied', 'ruleless']) b.refuse(name, 'root-removed');
    });
    expect(b.named()).toEqual([]);
  });

  test.each([
    ['a frozen key', (b) => b.frozen.add('credential key of orders')],
    ['a frozen trust domain', (b) => b.frozen.add('trust-domain example.org')],
    ['a workload that is frozen or has no rule', (b) => b.withoutRule.add(id('orders'))],
  ])('%s', (_, shutOut) => {
    const b = broker();
    b.serve('orders');
    b.repeat(() => b.refuse('orders', 'root-removed'));
    shutOut(b);
    expect(b.named()).toEqual([]);
  });

  test('a client that another kind of freeze had shut out', () => {
    const b = broker();
    b.serve('orders');
    b.monitor.requestEnded(svid('orders'), 'CREDENTIAL_FROZEN');
    b.repeat(() => b.refuse('orders', 'root-removed'));
    expect(b.named()).toEqual([]);
  });

  test('a replica that was left behind, until it is served again', () => {
    const b = broker();
    b.serve('orders');
    b.refuse('orders', 'root-removed');
    b.serve(svid('orders', { key: 'another replica' }));
    b.repeat(() => b.refuse('orders', 'root-removed'));
    expect(b.named()).toEqual([]);
    b.serve('orders');
    b.repeat(() => b.refuse('orders', 'root-removed'));
    expect(b.named()).toEqual([id('orders')]);
  });
});

describe('logins', () => {
  test("a provider's warning becomes critical while its jobs are refused", () => {
    const b = broker();
    b.serve(job('build'));
    b.repeat(() => b.refuseLogin('build'));
    const stale = (name: string) =>
      alarm('jwks-stale', {
        about: [`attestation.issuers[${name}]`],
        summary: 'stale',
        remedy: [{ untilMs: 1 }],
      });
    const incidents = incidentsOf(withCauses([...b.alarms(), stale('other'), stale('idp')]));
    expect(incidents.map(({ severity }) => severity)).toEqual(['warning', 'critical']);
  });

  test.each([
    ['the provider is back', (b) => Object.assign(b.provider, { isDown: false })],
    ['the provider is frozen', (b) => b.frozen.add('issuer idp')],
    ['another job logs in there', (b) => b.monitor.loggedIn(job('deploy'))],
  ])('unproven refusals are discarded once %s', (_, change) => {
    const b = broker();
    b.serve(job('build'));
    b.repeat(() => b.refuseLogin('build'));
    change(b);
    b.repeat(() => b.refuseLogin('build'), 1);
    expect(b.named()).toEqual([]);
  });

  test("a JWT cannot name another provider's workload, nor hold the alarm of a refused handshake", () => {
    const b = broker();
    b.serve('orders', job('build', { issuer: 'another' }));
    b.repeat(() => b.refuse('orders', 'root-expired'));
    b.repeat(() => {
      for (const name of ['orders', 'build', 'unknown']) b.refuseLogin(name);
    }, 45);
    expect(b.named()).toEqual([]);
  });

  test('a served key counts although others log in', () => {
    const b = broker();
    b.serve(job('build', { key: PEER_KEY }));
    b.repeat(() => {
      b.refuseLogin('ignored');
      b.monitor.loggedIn(job('deploy'));
    });
    expect(b.named()).toEqual([id('build')]);
  });

  test('a verifier that is down locks out the last workload that it served', () => {
    const b = broker();
    b.monitor.loggedIn(job('build'));
    b.serve(job('build'));
    b.repeat(() => b.monitor.loginRefused(PEER, { fault: 'verifier-down', provider: 'tpm-verifier' }));
    expect(b.named()).toEqual([]);
    b.repeat(() => b.monitor.loginRefused(PEER, { fault: 'verifier-down', provider: 'verifier' }));
    expect(b.alarms()[0].summary).toMatch(/build.*verifier process does not answer/);
  });

  test.each([
    [PEER_KEY, 1],
    ['another key', 0],
  ])('an expired CRL counts only for a served key: %s', (key, expected) => {
    const b = broker();
    b.serve(job('vm', { key, issuer: 'amd', kind: 'snp' }));
    b.repeat(() => b.monitor.loginRefused(PEER, { fault: 'collateral-unusable', provider: 'amd' }));
    expect(b.named()).toHaveLength(expected);
  });
});
