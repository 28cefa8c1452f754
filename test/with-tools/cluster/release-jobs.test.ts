// @module-tag slow

/** CI jobs that wait for approval, are cancelled and are retried, in a cluster of two. */

import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from 'vitest';
import { AGENT } from '../../fakes/agent/agent.ts';
import { type ClusterBroker, type RunningCluster, startCluster } from '../../fakes/cluster/cluster.ts';
import { pinOf } from '../../fakes/commands/pinned-key.ts';
import { attestationOf, FakeIssuer } from '../../fakes/identity/issuers.ts';
import { MAIN } from '../../fakes/instance/instance.ts';
import { entries, readProfile, refusal } from '../../fakes/instance/instance-clients.ts';
import { makePerson, OPERATOR } from '../../fakes/instance/instance-people.ts';
import { endPolicyWith } from '../../fakes/instance/instance-policy.ts';
import { editYaml } from '../../fakes/instance-config.ts';

const github = new FakeIssuer('github');
const [BOUND, UNBOUND] = ['payments/jwt', 'billing/invoices'];
const SIGN = `sign ${BOUND} app --algorithm ES256 --out app.sig`;
const LINK = 'alsoActsAs: [{ issuer: github, claim: actor_id, value: "10" }]';
const WAIT = { waitForApproval: true, deadlineMs: 300_000 };
const input = (message = 'app', key = BOUND) => ({ key, algorithm: 'ES256', message });
const until = (check) => vi.waitFor(check, { timeout: 60_000, interval: 200 });

let cluster: RunningCluster;
let a: ClusterBroker;
let b: ClusterBroker;

beforeAll(async () => {
  cluster = await startCluster({
    brokers: 2,
    prepare: async (directory) => {
      const alice = await makePerson(directory, 'alice');
      const attestation = { ...attestationOf(directory, [github]), credential_lifetime: '5s' };
      await editYaml({ directory }, (yaml) => yaml.set('attestation', attestation));
      writeFileSync(join(directory, 'app'), 'app');
      const rule = `workloads: ["${github.spiffeId}"], evidence: { issuer: [github] }, quorum: { approvals: 1, of: release, within: 1h, blind: true`;
      await endPolicyWith(
        directory,
        `
  - { id: bound, keys: [${BOUND}], operations: [sign], ${rule}, bind: [run_id] } }
  - { id: unbound, keys: [${UNBOUND}], operations: [sign], ${rule}, bind: none } }
groups: { release: [alice] }
approvers:\n${alice.block.replace(/(\n +)?keys:/, (keys, indent = '') => `${indent}${LINK}${indent ? '' : ', '}${keys}`)}`,
      );
    },
  });
  [a, b] = cluster.brokers;
});
afterAll(() => cluster?.[Symbol.asyncDispose]());

const target = (brokers = [a, b]) => brokers.map((one) => `127.0.0.1:${one.instance.workloadsPort}`).join();
const giveToken = (run, claims = {}) =>
  writeFileSync(join(a.directory, `${run}.jwt`), github.mint({ run_id: run, ...claims }));

/** Writes a client profile that is named after the run. */
function profile(run) {
  const { brokerId, trustBundle } = readProfile(a, 'payments');
  const evidence = { from: 'file', path: `${run}.jwt` };
  writeFileSync(
    join(a.directory, 'client', `${run}.json`),
    JSON.stringify({ target: target(), brokerId, trustBundle, key: `${run}.key`, evidence }),
  );
  giveToken(run);
  return run;
}

const sdk = (run, brokers = [a, b], claims = {}) =>
  a.workload('payments', {
    target: target(brokers),
    svid: undefined,
    selfSigned: { trustBundleFile: join(a.directory, 'pki/ca.crt') },
    evidence: { from: 'callback', get: () => github.mint({ run_id: run, ...claims }) },
    deadlineMs: 20_000,
  });

/** Resolves when the job waits for approval. */
async function startJob(args) {
  const child = spawn(process.execPath, args, { cwd: a.directory, stdio: ['ignore', 'ignore', 'pipe'] });
  onTestFinished(() => void child.kill());
  let log = '';
  const ended = once(child, 'close').then(([code, signal]) => ({ code, signal, log }));
  const id = await new Promise((resolve, reject) => {
    child.stderr.on('data', (chunk) => {
      log += chunk;
      const found = /waiting for .*?\b([0-9a-f]{32})/.exec(log);
      if (found) resolve(found[1]);
    });
    ended.then(() => reject(new Error(log)));
  });
  return { id, child, ended };
}

const flags = (run) => `--instance . --as ${profile(run)} --wait-for-approval 5m`;
const cli = (run) => startJob([MAIN, ...`${SIGN} ${flags(run)} --timeout 60`.split(' ')]);
const exec = (run) =>
  startJob([
    AGENT,
    ...`exec ${flags(run)} --timeout 60s --only ssh --ssh-key ${BOUND} -- sh -c`.split(' '),
    'ssh-add -L >key.pub && exec ssh-keygen -Y sign -f key.pub -n file <app',
  ]);
const ask = async (client, request) => (await refusal(client.sign(request))).metadata['approval'];
const stateOf = async (id) =>
  JSON.parse((await b.type('approvals list --all --json')).out).find((one) => one.id === id).state;

test('a CI job withdraws only the approval requests that no other job needs, and asking again is rate-limited only for that CI run', async () => {
  await using job = await sdk('sdk', [a]);
  await using sibling = await sdk('sdk', [b]);
  await using other = await sdk('other', [b]);
  const shared = await ask(sibling, input('shared'));
  expect(await ask(job, input('shared'))).toBe(shared);
  const unbound = await ask(job, input('app', UNBOUND));
  const opened = Promise.withResolvers();
  const onRetry = (_, { metadata }) => metadata.opened && opened.resolve(metadata.approval);
  const waiting = refusal(job.sign(input(), { ...WAIT, onRetry }));
  const id = await opened.promise;

  expect(await other.listApprovals()).toMatchObject([{ id: unbound }]);
  expect((await refusal(other.withdrawApproval(id))).message).toContain('another workload or run');
  expect(await job.withdrawOpenedApprovals()).toEqual([id]);
  expect((await waiting).message).toContain('withdrawn');
  expect(await sibling.listApprovals()).toMatchObject([
    { id: unbound },
    { id: shared, bound: { run_id: 'sdk' } },
  ]);
  expect(await sibling.withdrawApproval(id)).toMatchObject({ state: 'withdrawn' });
  expect((await refusal(sibling.sign(input(), { deadlineMs: 5000 }))).reason).toBe('RATE_LIMITED');
  expect((await refusal(other.sign(input()))).reason).toBe('APPROVAL_REQUIRED');
});

test('a request that matrix jobs share at two brokers is withdrawn only when the last one is cancelled', async () => {
  await using first = await sdk('matrix', [a]);
  await using second = await sdk('matrix', [b]);
  const id = await ask(first, input());
  const joined = Promise.withResolvers();
  const onRetry = (_, { metadata }) => metadata.joined && joined.resolve();
  const waiting = refusal(second.sign(input(), { ...WAIT, onRetry }));
  await joined.promise;
  expect(await first.withdrawOpenedApprovals()).toEqual([]);
  expect(await second.withdrawOpenedApprovals()).toEqual([id]);
  expect((await waiting).message).toContain('withdrawn');
});

test.each([
  ['cli', cli, 'SIGINT', { signal: 'SIGINT' }],
  ['exec', exec, 'SIGTERM', { code: 143 }],
])('a cancelled %s CI job withdraws its approval request', async (run, start, signal, exit) => {
  const { id, child, ended } = await start(run);
  child.kill(signal);
  expect(await ended).toMatchObject({
    ...exit,
    log: expect.stringContaining(`withdrew the approval request ${id}`),
  });
  expect(await stateOf(id)).toBe('withdrawn');
});

test.each([
  ['job', github.spiffeId],
  ['operator', OPERATOR.spiffeId],
])(
  'after `sign` exits with APPROVAL_REQUIRED, the %s can list and withdraw the open approval request',
  async (who, subject) => {
    const run = `for-${who}`;
    const type = (line) => a.type(line, who === 'job' ? profile(run) : who);
    const id = JSON.parse((await a.type(`${SIGN} --json`, profile(run))).err).error.approval;
    expect((await type('approvals list')).out).toMatch(new RegExp(`${id} +open +0 of 1`));
    for (const stranger of ['auditor', 'billing', profile('other')])
      expect((await a.type(`approvals withdraw ${id}`, stranger)).err).toContain('POLICY_DENIED');
    expect(await type(`approvals withdraw ${id}`)).toMatchObject({ code: 0, out: 'withdrawn\n' });
    const logged = [];
    for (const broker of [a, b]) {
      await using auditor = await broker.operator('auditor');
      logged.push(...(await entries(auditor, { kind: 'approval' })));
    }
    expect(
      logged.filter((one) => one.operation === 'Approvals.Withdraw' && one.detail.approval === id),
    ).toMatchObject([{ subject }]);
  },
);

test('a job waiting for approval survives credential expiry and failover, and can be retried if its OIDC token expires', async () => {
  await b.kill();
  await using alices = await sdk('of-alice', [a], { actor_id: '10' });
  await alices.listApprovals();
  await using client = await sdk('long-sdk');
  const id = await ask(client, input());
  const signing = client.sign(input(), WAIT);
  const jobs = await Promise.all([cli('long-cli'), exec('long-exec'), cli('late')]);
  giveToken('late', { exp: 1 });
  await a.kill();
  await b.start();
  // A credential that is newer than those of the jobs shows when theirs have expired.
  const claims = {};
  await using probe = await sdk('probe', [b], claims);
  await probe.listApprovals();
  claims.exp = 1;
  await until(() => expect(probe.listApprovals()).rejects.toMatchObject({ reason: 'EVIDENCE_EXPIRED' }));
  await Promise.all(
    [{ id }, ...jobs].map(async (one) => {
      const attachment = `--attachment ${one.id}`;
      const { code } = await b.type(`approvals show ${one.id} ${attachment}`, 'alice');
      const line = `approvals approve ${one.id} --jws-key approvers/alice.pem --yes ${code === 0 ? attachment : ''}`;
      expect((await b.type(line.trim(), 'alice')).out).toContain('approved:');
    }),
  );

  expect((await signing).log.origin).toBe(b.origin);
  expect(await Promise.all(jobs.map(({ ended }) => ended))).toMatchObject([
    { code: 0 },
    { code: 0 },
    { code: 1, log: expect.stringMatching(`own token expired.*${jobs[2].id}.*retry the job`) },
  ]);
  // Only the dead broker saw alice act in this run.
  await using afterAlice = await sdk('of-alice', [b]);
  expect((await refusal(afterAlice.sign(input(), WAIT))).message).toContain('too few approvers remain');
  await using retried = await sdk('late', [b], { run_attempt: '2' });
  await retried.sign(input());
  expect(await stateOf(jobs[2].id)).toBe('used');
  expect(await client.withdrawOpenedApprovals()).toEqual([]);
  const audit = (line: string) =>
    b.type(`audit ${line} --control 127.0.0.1:${b.instance.controlPort}`, 'auditor');
  expect(await audit(`verify ${pinOf((await audit('verifier-key')).out)}`)).toMatchObject({ code: 0 });
});
