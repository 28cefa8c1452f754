/** Tests approvals, credentials and proofs on real brokers with a real database. */

import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { type ClusterBroker, type RunningCluster, startCluster } from '../../fakes/cluster/cluster.ts';
import { attestationOf, FakeIssuer } from '../../fakes/identity/issuers.ts';
import { BILLING, refusal } from '../../fakes/instance/instance-clients.ts';
import { makePerson } from '../../fakes/instance/instance-people.ts';
import { endPolicyWith } from '../../fakes/instance/instance-policy.ts';
import { editYaml } from '../../fakes/instance-config.ts';
import { hostileGateway } from '../../fakes/network/hostile-gateway.ts';

const github = new FakeIssuer('github');
const agreed = (text: string) => ({ key: 'payments/jwt', algorithm: 'ES256', message: Buffer.from(text) });
const PLAIN = { key: 'payments/jwt', algorithm: 'ES256', message: Buffer.from('pay') };

let cluster: RunningCluster;
let a: ClusterBroker;
let b: ClusterBroker;
let c: ClusterBroker;

beforeAll(async () => {
  cluster = await startCluster({
    prepare: async (directory) => {
      const [alice, bob] = [await makePerson(directory, 'alice'), await makePerson(directory, 'bob')];
      await editYaml({ directory }, (yaml) => yaml.set('attestation', attestationOf(directory, [github])));
      await endPolicyWith(
        directory,
        `
  - { id: agreed, workloads: ["${BILLING}"], keys: [payments/jwt], operations: [sign], quorum: { approvals: 2, of: both, within: 1h, uses: 2 } }
  - { id: proven, workloads: ["${github.spiffeId}"], keys: [payments/jwt], operations: [sign], proof: required }
groups: { both: [alice, bob] }
approvers:\n${alice.block}${bob.block}`,
      );
    },
  });
  [a, b, c] = cluster.brokers as [ClusterBroker, ClusterBroker, ClusterBroker];
});
afterAll(() => cluster?.[Symbol.asyncDispose]());

async function run(broker: ClusterBroker, line: string, as?: string): Promise<string> {
  const { code, out, err } = await broker.type(line, as);
  expect(code, `${line}\n${out}${err}`).toBe(0);
  return out;
}

const agree = (broker: ClusterBroker, id: string, who: string) =>
  run(
    broker,
    `approvals approve ${id} --jws-key ${join(broker.directory, 'approvers', `${who}.pem`)} --yes`,
    who,
  );

/** A job without an X.509-SVID, with a key of its own. */
const job = (broker: ClusterBroker, jwt: string, more: Parameters<ClusterBroker['workload']>[1] = {}) =>
  broker.workload('payments', {
    svid: undefined,
    selfSigned: { trustBundleFile: join(broker.directory, 'pki/ca.crt') },
    evidence: { from: 'callback', get: () => jwt },
    ...more,
  });

test('an approval is shared by all brokers, allows only its approved uses, and is verifiable in each audit log', async () => {
  await using opened = new AsyncDisposableStack();
  const clients = await Promise.all(
    [a, b, c].map(async (broker) => opened.use(await broker.workload('billing'))),
  );
  const asked = await Promise.all(clients.map((client) => refusal(client.sign(agreed('pay 1')))));
  const [id = '', ...others] = new Set(asked.map(({ metadata }) => metadata['approval']));
  expect(others).toEqual([]);
  const patient = { waitForApproval: true, deadlineMs: 120_000 };
  const [, ...uses] = await Promise.all([
    agree(b, id, 'alice').then(() => agree(c, id, 'bob')),
    ...clients.slice(0, 2).map((client) => client.sign(agreed('pay 1'), patient)),
  ]);
  const again = await refusal(clients[2]!.sign(agreed('pay 1')));
  expect([again.reason, again.metadata['approval'] === id]).toEqual(['APPROVAL_REQUIRED', false]);
  const shown = await run(c, `approvals show ${id}`, 'alice');
  expect(shown).toMatch(/state: +used.*uses: +2 of 2/s);

  const first = /at broker:? +(\S+)/.exec(shown)![1];
  for (const [i, broker] of [a, b].entries()) {
    const policy = join(broker.directory, 'policy.yaml');
    const text = await run(broker, `audit show ${uses[i]!.log.leafIndex} --policy ${policy}`, 'auditor');
    expect(text.match(/the signature verifies/g)).toHaveLength(2);
    const csv = await run(broker, `audit query --approval ${id} --kind key-use --format csv`, 'auditor');
    expect(csv).toMatch(/,(alice bob|bob alice),/);
    expect(text.includes(`requested at ${first}`)).toBe(broker.origin !== first);
  }
  const file = join(a.directory, 'billing.bundle');
  const bundled = await run(a, `audit bundle --workload ${BILLING} --from 1h --out ${file}`, 'auditor');
  expect(bundled).toMatch(/the approvals of .* cover their operations/);
  expect(await run(a, 'audit query --approver bob --operation sign', 'auditor')).toContain('payments/jwt');
  // The other members hold copies of the vote, which are no acts of the approver.
  const also = [b, c].map(({ instance }) => `--also 127.0.0.1:${instance.controlPort}`).join(' ');
  const { entries } = JSON.parse(await run(a, `audit query --person bob ${also} --json`, 'auditor'));
  expect(entries).toMatchObject([{ origin: c.origin, entry: { operation: 'Approvals.Approve' } }]);
});

test('a CI job stays authenticated after failover, but its OIDC token and request proofs cannot be replayed at another broker', async () => {
  let behind = a;
  const sockets: Socket[] = [];
  await using balancer = createServer((near) => {
    const far = connect(behind.instance.workloadsPort, '127.0.0.1');
    for (const socket of [near, far]) sockets.push(socket.on('error', () => socket.destroy()));
    near.pipe(far).pipe(near);
  }).listen(0, '127.0.0.1');
  await once(balancer, 'listening');
  using ending = new DisposableStack();
  const endConnections = () => {
    for (const socket of sockets.splice(0)) socket.destroy();
  };
  ending.defer(endConnections);
  const jwt = github.mint();
  await using client = await job(a, jwt, {
    target: `127.0.0.1:${(balancer.address() as AddressInfo).port}`,
    deadlineMs: 60_000,
  });
  expect((await client.sign(PLAIN)).log.origin).toBe(a.origin);
  behind = b;
  endConnections();
  expect((await client.sign(PLAIN)).log.origin).toBe(b.origin);
  await using thief = await job(c, jwt);
  expect((await refusal(thief.sign(PLAIN))).reason).toBe('EVIDENCE_REPLAYED');

  using atA = await hostileGateway(a);
  using atB = await hostileGateway(b);
  await using proving = await a.workload('payments', { target: atA.target, proof: 'always' });
  await proving.sign(PLAIN);
  expect(await atB.send(atA.seen.at(-1)!)).toMatchObject({ reason: 'PROOF_EXPIRED' });
});

test('a broker cut off from the database refuses only requests that need approval, and sees missed votes after a restart', async () => {
  await using atA = await a.workload('billing');
  await using atC = await c.workload('billing', { maxAttempts: 1 });
  await using attested = await job(c, github.mint());
  await attested.sign(PLAIN);
  const id = (await refusal(atA.sign(agreed('pay 2')))).metadata['approval']!;
  c.path.cut();
  expect((await refusal(atC.sign(agreed('pay 2')))).reason).toBe('STATE_UNAVAILABLE');
  expect((await attested.sign(PLAIN)).log.origin).toBe(c.origin);

  await c.kill();
  await agree(a, id, 'alice');
  await agree(b, id, 'bob');
  c.path.mend();
  await c.start();
  await using back = await c.workload('billing');
  expect((await back.sign(agreed('pay 2'))).log.origin).toBe(c.origin);
  await run(b, `approvals reject ${id} --reason 'once is enough'`, 'bob');
  expect((await refusal(back.sign(agreed('pay 2')))).message).toContain('rejected: once is enough');
});
