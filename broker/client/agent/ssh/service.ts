/** Serves the SSH agent protocol: one request at a time on each connection. */

import type { Socket } from 'node:net';
import { sshString, sshStrings, sshUint32 } from '../../../proto/ssh-format.ts';
import { LastmileError } from '../../client.ts';
import { type Agent, describeError } from '../core/agent.ts';
import type { Service } from '../core/service.ts';
import { type Settings, UsageError } from '../core/settings.ts';
import { listIdentities, type SshIdentity, signAs } from './identities.ts';
import { parseRequest, type SignRequest, SshRequestError } from './messages.ts';

const FAILURE = Buffer.of(5);
const IDENTITIES_ANSWER = Buffer.of(12);
const SIGN_RESPONSE = Buffer.of(14);
/** OpenSSH's limit. */
const MAX_MESSAGE_BYTES = 256 * 1024;

/** Whoever reaches the socket can sign any bytes, such as a JWT, so no key is offered by default. */
function isConfigured(settings: Settings): boolean {
  return settings.list('ssh-key').length > 0;
}

export const SSH: Service = {
  name: 'ssh',
  summary: 'Serve the SSH agent protocol, for ssh and signed git commits',
  options: [
    {
      name: 'ssh-key',
      value: 'KEY',
      multiple: true,
      help: 'offer this key to SSH; without one, exec does not start this service',
    },
    {
      name: 'ssh-certificate',
      value: 'PATH',
      multiple: true,
      help: 'also offer this OpenSSH certificate, or the *-cert.pub files in this folder',
    },
  ],
  variables: (socket) => ({ SSH_AUTH_SOCK: socket }),
  isConfigured,
  start(agent) {
    if (!isConfigured(agent.settings)) throw new UsageError('name each key to offer to SSH with --ssh-key');
    return {
      accept(socket) {
        // Only the socket's own errors get here, and they have destroyed it.
        converse(agent, socket).catch(() => socket.destroy());
      },
    };
  },
};

async function converse(agent: Agent, socket: Socket): Promise<void> {
  const closed = new AbortController();
  socket.on('close', () => closed.abort());
  // Waiting for each write keeps a client that never reads from filling the agent's memory.
  const send = (message: Buffer): Promise<unknown> =>
    new Promise((done) => socket.write(sshString(message), done));
  const refuse = (reason: string): Promise<unknown> => {
    agent.log(`ssh: closed a connection: ${reason}`);
    return send(FAILURE);
  };
  socket.on('timeout', () => refuse('the rest of a request did not arrive').then(() => socket.destroy()));
  const answer = responder(agent, closed.signal);
  let pending = Buffer.alloc(0);
  for await (const chunk of socket) {
    socket.setTimeout(0);
    pending = Buffer.concat([pending, chunk]);
    while (pending.length >= 4 && !socket.destroyed) {
      const end = 4 + pending.readUInt32BE();
      if (end > 4 + MAX_MESSAGE_BYTES) return void (await refuse('a request is larger than 256 KiB'));
      if (end > pending.length) break;
      await send(await answer(pending.subarray(4, end)));
      pending = pending.subarray(end);
    }
    if (pending.length > 0) socket.setTimeout(agent.settings.durationMs('timeout'));
  }
  if (pending.length > 0) agent.log('ssh: a client disconnected in the middle of a request');
}

function responder(agent: Agent, signal: AbortSignal): (message: Buffer) => Promise<Buffer> {
  // This only maps public keys to versions. The broker still decides on each signature.
  let identities: readonly SshIdentity[] = [];
  const sign = async (request: SignRequest): Promise<Buffer> => {
    const isAsked = ({ blob }: SshIdentity): boolean => blob.equals(request.blob);
    if (!identities.some(isAsked)) identities = await listIdentities(agent, signal);
    const identity = identities.find(isAsked);
    if (identity === undefined) {
      throw new SshRequestError('cannot sign: the public key is not one of those that `ssh-add -L` lists');
    }
    return Buffer.concat([SIGN_RESPONSE, sshString(await signAs(agent, identity, request, signal))]);
  };
  // `ssh` reports forwarding before it relays the server's first byte. The server could sign any data with every key.
  let isForwarded = false;
  return async (message) => {
    try {
      const request = parseRequest(message);
      isForwarded ||= request.type === 'forward';
      if (isForwarded) {
        throw new SshRequestError('refused a forwarded request: use `ssh -J` instead of `ssh -A`');
      }
      if (request.type === 'sign') return await sign(request);
      // ssh tries to bind every session and continues without it, so this is not worth a log line.
      if (request.type === 'bind') return FAILURE;
      identities = await listIdentities(agent, signal);
      const entries = identities.map(({ blob, key, version }) => sshStrings(blob, `${key}@${version}`));
      return Buffer.concat([IDENTITIES_ANSWER, sshUint32(entries.length), ...entries]);
    } catch (error) {
      // `agent.call` has logged the broker's errors.
      if (!(error instanceof LastmileError)) agent.log(`ssh: ${describeError(error)}`);
      return FAILURE;
    }
  };
}
