// Drives the packaged SDK. See ../driver.ts for the protocol.

import { createInterface } from 'node:readline';
import { runInThisContext } from 'node:vm';
import { errors } from 'jose';
import { connect, LastmileError } from 'lastmile-client';
import protobuf from 'protobufjs';
import { loadVerifier } from './verifier.mjs';

const BYTES = [
  'message',
  'digest',
  'signature',
  'plaintext',
  'ciphertext',
  'associatedData',
  'mac',
  'sealed',
  'request',
  'claimsSource',
];
const clients = new Map();
const respond = (response) => process.stdout.write(`${JSON.stringify(response)}\n`);

const protos = new protobuf.Root();
protos.resolvePath = (_origin, file) =>
  `../node_modules/lastmile-client/proto/${file.startsWith('google/') ? 'third-party/' : ''}${file}`;
protos.loadSync('lastmile/v1/key_use.proto');

/** The operations whose fields differ from those of the SDK's method. */
const ADAPTED = {
  signJwt(client, { claimsSource, ...input }, options) {
    const claims = claimsSource === undefined ? input.claims : runInThisContext(`(${claimsSource})`);
    return client.signJwt({ ...input, claims }, options);
  },
  async seal(client, input, options) {
    const { ciphertext, version } = await client.seal(input, options);
    return { sealed: ciphertext, version };
  },
  open: (client, { sealed, ...input }, options) => client.open({ ...input, ciphertext: sealed }, options),
  async rewrap(client, { sealed, ...input }, options) {
    const { ciphertext, version } = await client.rewrap({ ...input, ciphertext: sealed }, options);
    return { sealed: ciphertext, version };
  },
  getKeySet: async (client, input, options) => ({
    jwks: JSON.stringify(await client.getKeySet(input, options)),
  }),
  async verifyJwt(client, { key, jwt }) {
    const verify = await loadVerifier(client, key);
    return { claims: await verify(jwt) };
  },
  async call(client, { method, request }, options) {
    const response = await client.call(
      method,
      protos.lookupType(`${method}Request`).decode(request),
      options,
    );
    return { response: protos.lookupType(`${method}Response`).encode(response).finish() };
  },
};

function connectWith({ profile, inline, defaultDeadlineMs, workloadApi: _inProfile, ...options }) {
  return connect({ ...options, profile: inline ?? profile, deadlineMs: defaultDeadlineMs });
}

async function run({ op, client, deadlineMs, context, waitForApproval, der, ...input }) {
  if (op === 'connect') {
    clients.set(client, await connectWith(input));
    return {};
  }
  if (op === 'close') {
    clients.get(client).close();
    return {};
  }
  for (const name of BYTES) if (name in input) input[name] = Buffer.from(input[name], 'hex');
  if (der) input.signatureFormat = 'der';
  const method = ADAPTED[op] ?? ((sdk, ...args) => sdk[op](...args));
  const { log, ...result } = await method(clients.get(client), input, {
    deadlineMs,
    context,
    waitForApproval,
  });
  for (const [name, value] of Object.entries(result)) {
    if (value instanceof Uint8Array) result[name] = value.toString('hex');
  }
  return { ...result, leafIndex: log?.leafIndex };
}

async function answer({ id, ...request }) {
  try {
    respond({ id, result: await run(request) });
  } catch (error) {
    if (error instanceof errors.JOSEError) return respond({ id, error: { message: error.message } });
    if (!(error instanceof LastmileError)) throw error;
    const { reason, performed, message, metadata, retryAfterMs } = error;
    respond({ id, error: { reason, performed, message, metadata, retryAfterMs } });
  }
}

const running = [];
for await (const line of createInterface(process.stdin)) running.push(answer(JSON.parse(line)));
await Promise.all(running);
for (const client of clients.values()) client.close();
