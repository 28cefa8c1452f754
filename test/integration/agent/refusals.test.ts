/** Tests how the pkcs11, transit and ssh services report a real broker's refusals, and that they recover. */

import { X509Certificate } from 'node:crypto';
import { appendFile, readFile, writeFile } from 'node:fs/promises';
import { request } from 'node:http';
import { dirname, join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import type { ControlClient } from '../../../broker/client/control-client.ts';
import { sshKeyBlob } from '../../../broker/proto/ssh-format.ts';
import { startAgent } from '../../fakes/agent/agent.ts';
import { ay, connectRpc, HANDSHAKE, mechanism, u32 } from '../../fakes/agent/p11-kit.ts';
import { signRequest, sshClient } from '../../fakes/agent/ssh-agent.ts';
import { runLastmile } from '../../fakes/instance/instance.ts';
import { issueSvid, operator, PAYMENTS, workload } from '../../fakes/instance/instance-clients.ts';
import { freePort } from '../../fakes/network/free-port.ts';
import { startTreasury, type Treasury } from '../approvals/treasury.ts';

const [PLAIN, APPROVED] = ['payments/jwt', 'release/code'];
const RULE = `
  - id: release-code
    workloads: ["${PAYMENTS}"]
    keys: ["${APPROVED}"]
    operations: [sign]
    quorum: { approvals: 1, of: treasury, within: 1h, blind: true }
`;
const [CKO_PRIVATE_KEY, CKM_ECDSA] = [3, 0x1041];
const SIGNED = { pkcs11: 'OK', transit: 200, ssh: 'signed' };

let treasury: Treasury;
let admin: ControlClient;
let agent: Awaited<ReturnType<typeof startAgent>>;
let rpc: Awaited<ReturnType<typeof connectRpc>>;
let session: number;
const keys = {};

const file = (name: string) => join(treasury.instance.directory, name);
const socket = (service: string) => join(dirname(agent.socket), `${service}.sock`);
const lastmile = (as: string, ...args: string[]) =>
  runLastmile([...args, '--as', as, '--instance', treasury.instance.directory]);

beforeAll(async () => {
  treasury = await startTreasury(async (directory) => {
    await appendFile(join(directory, 'policy.yaml'), RULE);
    // The broker restarts on this port.
    const config = join(directory, 'lastmile.yaml');
    const pinned = `workloads: 127.0.0.1:${await freePort()}`;
    await writeFile(config, (await readFile(config, 'utf8')).replace(/workloads: 127\.0\.0\.1:\d+/, pinned));
  });
  const { instance } = treasury;
  admin = await operator(instance);
  await admin.admin('CreateKey', { key: APPROVED, purpose: 'sign', algorithms: ['ES256'] });
  const target = `127.0.0.1:${instance.workloadsPort}`;
  const identity = ['--instance', instance.directory, '--as', 'payments', '--target', target];
  agent = await startAgent([
    'pkcs11',
    'transit',
    'ssh',
    '--ssh-key',
    PLAIN,
    '--ssh-key',
    APPROVED,
    ...identity,
  ]);
  rpc = await connectRpc(agent.socket);
  await rpc.ok('Initialize', ...HANDSHAKE);
  session = await rpc.open();
  await using client = await workload(instance, 'payments');
  for (const key of [PLAIN, APPROVED]) {
    const [handle] = await rpc.find(session, CKO_PRIVATE_KEY, key);
    keys[key] = { handle, blob: sshKeyBlob((await client.getPublicKey({ key })).jwk) };
  }
});
afterAll(async () => {
  rpc?.socket.destroy();
  admin?.close();
  await agent?.stop();
  await treasury?.instance.stop();
});

async function signThroughAll(key = PLAIN) {
  await rpc.ok('SignInit', session, mechanism(CKM_ECDSA), keys[key].handle);
  using client = sshClient(socket('ssh'));
  const [pkcs11, transit, ssh] = await Promise.all([
    rpc.result('Sign', session, ay(Buffer.alloc(32, 1)), u32(64)),
    new Promise((resolve, reject) =>
      request({
        socketPath: socket('transit'),
        method: 'POST',
        path: `/v1/transit/sign/${key}`,
        agent: false,
      })
        .on('response', (response) => resolve(response.resume().statusCode))
        .on('error', reject)
        .end('{"input":"YQ=="}'),
    ),
    client.ask(signRequest(keys[key].blob, 'data')),
  ]);
  return { pkcs11, transit, ssh: { 5: 'failure', 14: 'signed' }[ssh![0]!] };
}

async function expectRefusal(pkcs11: string, transit: number, reason: string) {
  const from = agent.log().length;
  expect(await signThroughAll(), agent.log()).toEqual({ pkcs11, transit, ssh: 'failure' });
  for (const service of Object.keys(SIGNED))
    await expect.poll(() => agent.log().slice(from)).toMatch(new RegExp(`${service}: .*${reason}`));
}

test('a signing request over each agent protocol waits for approval, logs the approval link, and succeeds after the vote', async () => {
  const results = signThroughAll(APPROVED);
  const waiting = () => [...agent.log().matchAll(/waiting for approval (\S+) at https:\S+#\1$/gm)];
  await expect.poll(waiting).toHaveLength(3);
  for (const [, id] of waiting())
    await lastmile('bob', 'approvals', 'approve', id!, '--yes', '--jws-key', file('approvers/bob.pem'));
  expect(await results).toEqual(SIGNED);
});

test('`audit find` prints the command that lets an auditor verify the approval of a signature', async () => {
  const found = await lastmile('auditor', 'audit', 'find', '--digest', '01'.repeat(32), '--key', APPROVED);
  const show = /`lastmile (audit show \d+)`/.exec(found)?.[1]?.split(' ');
  expect(await lastmile('auditor', ...show!)).toContain('the signature verifies');
});

test('an empty result of `audit query --artefact` points to the similarly spelled but distinct option --artifact', async () => {
  expect(await lastmile('auditor', 'audit', 'query', '--artefact', 'ab'.repeat(32))).toContain('--artifact');
});

test('a frozen workload is refused until it is unfrozen', async () => {
  const freeze = { kind: 'workload', subject: PAYMENTS, reason: 'INC-1' };
  await admin.admin('Freeze', freeze);
  await expectRefusal('FUNCTION_REJECTED', 403, 'CREDENTIAL_FROZEN').finally(() =>
    admin.admin('Unfreeze', freeze),
  );
  expect(await signThroughAll()).toEqual(SIGNED);
});

test('an expired SVID is refused until it is renewed', async () => {
  const issue = (now: number) => issueSvid(treasury.instance, 'payments', { spiffeId: PAYMENTS }, { now });
  const { validToDate } = new X509Certificate((await issue(Date.now())).certificatePem);
  const lifetimeMs = validToDate.getTime() - Date.now();
  await issue(Date.now() - lifetimeMs + 8000);
  await expect.poll(async () => (await signThroughAll()).transit, { interval: 1000 }).not.toBe(200);
  await expectRefusal('DEVICE_ERROR', 403, 'SVID_EXPIRED');
  await issue(Date.now());
  await expect.poll(() => signThroughAll()).toEqual(SIGNED);
});

test('every agent service reports BROKER_UNREACHABLE while the broker is stopped, and signs again once it restarts', async () => {
  await treasury.instance.end();
  await expectRefusal('DEVICE_ERROR', 503, 'BROKER_UNREACHABLE');
  treasury.instance = await treasury.instance.serveAgain();
  await expect.poll(() => signThroughAll()).toEqual(SIGNED);
});
