/** Tests the SSH agent's key selection and bad input over a socket, with a stand-in for the broker. */

import { once } from 'node:events';
import { expect, it } from 'vitest';
import { SSH } from '../../../broker/client/agent/ssh/service.ts';
import { LastmileError } from '../../../broker/client/client.ts';
import { sshSignatureBlob, sshString, sshStrings, sshUint32 } from '../../../broker/proto/ssh-format.ts';
import { serveHere } from '../../fakes/agent/agent.ts';
import {
  clientWith,
  FAILURE,
  keyVersion,
  LIST,
  signRequest,
  sshClient,
} from '../../fakes/agent/ssh-agent.ts';

const [retired, old, current] = [keyVersion(1, ['ES256'], 'deactivated'), keyVersion(2), keyVersion(3)];
const [rsa, rsa256] = [keyVersion(1, ['PS256', 'RS256', 'RS512']), keyVersion(1, ['RS256'])];
const KEYS = {
  ec: [retired, old, current, keyVersion(4, ['ES256'], 'pre-activation')],
  rsa: [rsa],
  rsa256: [rsa256],
  pss: [keyVersion(1, ['PS256'])],
  'verify-only': [keyVersion(1)],
  'per-token': [{ ...keyVersion(1), jwks: [...old.jwks, ...current.jwks] }],
};
const SIGNING_KEYS = Object.keys(KEYS).filter((key) => key !== 'verify-only');

async function start(args = [] as string[], overrides = {}) {
  const { client, signed } = clientWith(KEYS);
  const named = args.includes('--ssh-key') ? [] : SIGNING_KEYS.flatMap((key) => ['--ssh-key', key]);
  const agent = await serveHere(SSH, { ...client, ...overrides }, [...named, ...args]);
  return { ...agent, ...sshClient(agent.socket), path: agent.socket, signed, [Symbol.dispose]: agent.stop };
}
const listing = (...entries: Buffer[]) =>
  Buffer.concat([Buffer.of(12), sshUint32(entries.length), ...entries]);

it('lists the active versions of SSH-compatible keys as SSH agent identities, newest version first', async () => {
  using agent = await start();
  expect(await agent.ask(LIST)).toEqual(
    listing(
      sshStrings(current.blob, 'ec@3'),
      sshStrings(old.blob, 'ec@2'),
      sshStrings(rsa.blob, 'rsa@1'),
      sshStrings(rsa256.blob, 'rsa256@1'),
    ),
  );
  expect(agent.log).toEqual([expect.stringContaining('per-token@1 is left out')]);
});

it('lists and uses only the keys of --ssh-key', async () => {
  using agent = await start(['rsa', 'typo', 'verify-only'].flatMap((key) => ['--ssh-key', key]));
  expect(await agent.ask(LIST)).toEqual(listing(sshStrings(rsa.blob, 'rsa@1')));
  expect(await agent.ask(signRequest(current.blob, 'data'))).toEqual(FAILURE);
  expect(agent.log[0]).toContain('typo does not exist');
});

it('signs with the key version that matches the requested public key, even if the client never listed keys', async () => {
  using agent = await start();
  expect((await agent.ask(signRequest(old.blob, 'data')))![0]).toBe(14);
  expect(agent.signed).toMatchObject([{ key: 'ec', version: 2, algorithm: 'ES256' }]);
});

it.each([
  [2, 'RS256', 'rsa-sha2-256'],
  [4, 'RS512', 'rsa-sha2-512'],
])(
  'an SSH agent request for an RSA signature with flags %i is signed with the algorithm %s',
  async (flags, algorithm, name) => {
    using agent = await start();
    expect((await agent.ask(signRequest(rsa.blob, 'data', flags)))!.includes(sshString(name))).toBe(true);
    expect(agent.signed).toMatchObject([{ algorithm }]);
  },
);

it.each([
  ['SSH login as deploy', [sshString('session'), Buffer.of(50), sshStrings('deploy', 'ssh-connection')]],
  ['SSH login as a?b?', [sshString('session'), Buffer.of(50), sshString('a\nb\u202e')]],
  ['SSH signature for git', [Buffer.from('SSHSIG'), sshStrings('git', '', 'sha512', 'hash')]],
  ['unrecognised data from an SSH client', [Buffer.from('SSHSIG')]],
])('describes the signed data to the broker as "%s"', async (artefact, parts) => {
  using agent = await start();
  await agent.ask(signRequest(current.blob, Buffer.concat(parts)));
  expect(agent.signed).toMatchObject([{ context: { artefact } }]);
});

it.each([
  ['SHA-1', signRequest(rsa.blob, 'data'), 'asks for ssh-rsa (SHA-1)'],
  ['a hash that the key lacks', signRequest(rsa256.blob, 'data', 4), 'configure it to use rsa-sha2-256'],
  ['a deactivated version', signRequest(retired.blob, 'data'), 'not one of those'],
  ['an empty request', Buffer.of(), 'truncated'],
  ['a truncated request', signRequest(current.blob, 'data').subarray(0, -1), 'truncated'],
  ['trailing data', Buffer.concat([signRequest(current.blob, 'data'), Buffer.of(0)]), 'trailing data'],
  ['a request to remove all keys', Buffer.of(19), 'type 19 is not supported'],
  ['a response', Buffer.of(14), 'type 14 is not supported'],
  ['an unknown extension', Buffer.concat([Buffer.of(27), sshString('query')]), 'type 27 is not supported'],
])('refuses %s, logs the reason and keeps the connection', async (_, request, reason) => {
  using agent = await start();
  expect(await agent.ask(request)).toEqual(FAILURE);
  expect(agent.log.at(-1)).toContain(reason);
  expect(agent.signed).toEqual([]);
  expect((await agent.ask(LIST))![0]).toBe(12);
});

it('neither lists nor signs on a connection that ssh forwards to a server', async () => {
  using agent = await start();
  const fields = sshStrings('session-bind@openssh.com', 'host key', 'session', 'signature');
  const bind = (isForwarding: number) =>
    agent.ask(Buffer.concat([Buffer.of(27), fields, Buffer.of(isForwarding)]));
  await bind(0);
  expect((await agent.ask(LIST))![0]).toBe(12);
  await bind(1);
  await bind(0);
  expect([await agent.ask(LIST), await agent.ask(signRequest(current.blob, 'data'))]).toEqual([
    FAILURE,
    FAILURE,
  ]);
  expect(agent.signed).toEqual([]);
  expect(agent.log.at(-1)).toContain('ssh -J');
});

it('declines the session-bind@openssh.com extension without logging it', async () => {
  using agent = await start();
  expect(await agent.ask(Buffer.concat([Buffer.of(27), sshString('session-bind@openssh.com')]))).toEqual(
    FAILURE,
  );
  expect(agent.log).toEqual([]);
});

it.each([
  ['an oversized frame', sshUint32(256 * 1024 + 1), 'larger than 256 KiB'],
  ['an incomplete frame', sshUint32(9), 'did not arrive'],
])('closes only the connection that sent %s', async (_, bytes, reason) => {
  using agent = await start(['--timeout', '1s']);
  using other = sshClient(agent.path);
  agent.socket.write(bytes);
  expect([await agent.next(), await agent.next()]).toEqual([FAILURE, undefined]);
  expect(agent.log).toEqual([expect.stringContaining(reason)]);
  expect((await other.ask(LIST))![0]).toBe(12);
});

it('logs a disconnection in the middle of a frame', async () => {
  using agent = await start();
  agent.socket.end(sshUint32(9));
  await expect.poll(() => agent.log).toEqual([expect.stringContaining('in the middle of a request')]);
});

it.each([
  ['sign', 'POLICY_DENIED'],
  ['sign', 'SVID_EXPIRED'],
  ['listKeys', 'BROKER_UNREACHABLE'],
] as const)(
  'returns an SSH agent failure for a sign request, and logs the reason, if the broker call %s fails with %s',
  async (method, reason) => {
    const error = new LastmileError(reason, 'refused', { code: 'UNAVAILABLE', performed: 'no' });
    using agent = await start(['--ssh-key', 'ec'], { [method]: () => Promise.reject(error) });
    expect(await agent.ask(signRequest(current.blob, 'data'))).toEqual(FAILURE);
    expect(agent.log).toEqual([expect.stringContaining(reason)]);
  },
);

it('serves others while a signature waits, and cancels it when its client disconnects', async () => {
  const started = Promise.withResolvers<AbortSignal>();
  const sign = (_: unknown, { signal }: { signal: AbortSignal }) =>
    new Promise(() => started.resolve(signal));
  using agent = await start([], { sign });
  agent.socket.write(sshString(signRequest(current.blob, 'data')));
  const signal = await started.promise;
  using other = sshClient(agent.path);
  expect((await other.ask(LIST))![0]).toBe(12);
  agent.socket.destroy();
  await once(signal, 'abort');
});

it('encodes the numbers of an ECDSA signature as minimal, positive mpints', () => {
  const numbers = sshStrings(Buffer.of(0x7f), Buffer.of(0, 0x80, 0, 1));
  expect(sshSignatureBlob('ecdsa-sha2-nistp256', Buffer.of(0, 0, 0x7f, 0x80, 0, 1))).toEqual(
    sshStrings('ecdsa-sha2-nistp256', numbers),
  );
});
