/** Repeats one job through a protocol of the agent, under `lastmile-agent exec`: `protocol.ts JOB COUNT BYTES`. */

import assert from 'node:assert/strict';
import { hash } from 'node:crypto';
import { once } from 'node:events';
import { globSync } from 'node:fs';
import { request } from 'node:http';
import { json } from 'node:stream/consumers';
import pkcs11js from 'pkcs11js';
import protobuf from 'protobufjs';
import { socketClient } from '../../../test/fakes/agent/agent-grpc.ts';
import { cpuMs } from '../../linux-processes.ts';

const [job = '', count = '', bytes = ''] = process.argv.slice(2);
const message = Buffer.alloc(Number(bytes), 7);
const { LASTMILE_TRANSIT_SOCKET, LASTMILE_GRPC_TARGET = '', LASTMILE_KUBERNETES_SOCKET = '' } = process.env;

const { root } = protobuf.parse(`syntax = "proto3";
message Sign { string key = 1; bytes message = 4; }
message Encrypt { bytes plaintext = 1; }
message Encrypted { bytes ciphertext = 1; string key_id = 2; }
message Decrypt { bytes ciphertext = 1; string key_id = 3; }`);
const encode = (type: string, fields: object): Uint8Array => root.lookupType(type).encode(fields).finish();

async function transit(path: string, body: object): Promise<Record<string, string>> {
  const options = { socketPath: LASTMILE_TRANSIT_SOCKET, method: 'POST', path: `/v1/transit/${path}` };
  const [response] = await once(request(options).end(JSON.stringify(body)), 'response');
  const answer = (await json(response)) as { data: Record<string, string> };
  assert.equal(response.statusCode, 200, JSON.stringify(answer));
  return answer.data;
}

/** Each connects, and returns the work to repeat. */
const JOBS: Readonly<Record<string, () => () => unknown>> = {
  'transit-sign': () => () => transit('sign/payments/jwt', { input: message.toBase64() }),
  'transit-encrypt': () => async () => {
    const { ciphertext } = await transit('encrypt/payments/data', { plaintext: message.toBase64() });
    assert.equal((await transit('decrypt/payments/data', { ciphertext })).plaintext, message.toBase64());
  },
  'grpc-sign'() {
    const { call } = socketClient(LASTMILE_GRPC_TARGET.replace('unix://', ''));
    return () => call('/lastmile.v1.KeyUse/Sign', encode('Sign', { key: 'payments/jwt', message }));
  },
  'kubernetes-encrypt'() {
    const { call } = socketClient(LASTMILE_KUBERNETES_SOCKET);
    return async () => {
      const plaintext = encode('Encrypt', { plaintext: message });
      const encrypted = root
        .lookupType('Encrypted')
        .decode(await call('/v2.KeyManagementService/Encrypt', plaintext));
      assert(
        (await call('/v2.KeyManagementService/Decrypt', encode('Decrypt', encrypted))).equals(plaintext),
      );
    };
  },
  'pkcs11-sign'() {
    const module = new pkcs11js.PKCS11();
    module.load(globSync('/usr/lib/*/pkcs11/p11-kit-client.so')[0] ?? '');
    module.C_Initialize({ flags: pkcs11js.CKF_OS_LOCKING_OK });
    const [slot = Buffer.alloc(0)] = module.C_GetSlotList(true);
    const session = module.C_OpenSession(slot, pkcs11js.CKF_SERIAL_SESSION);
    module.C_FindObjectsInit(session, [
      { type: pkcs11js.CKA_CLASS, value: pkcs11js.CKO_PRIVATE_KEY },
      { type: pkcs11js.CKA_LABEL, value: 'payments/jwt' },
    ]);
    const key = module.C_FindObjects(session);
    assert(key);
    module.C_FindObjectsFinal(session);
    return () => {
      module.C_SignInit(session, { mechanism: pkcs11js.CKM_ECDSA }, key);
      module.C_Sign(session, hash('sha256', message, 'buffer'), Buffer.alloc(64));
    };
  },
};

const work = JOBS[job]?.();
assert(work, `unknown job ${job}`);
await work();
/** The agent is this program's parent. */
const spentMs = (): number => cpuMs(process.pid) + cpuMs(process.ppid);
const before = spentMs();
for (let done = 0; done < Number(count); done++) await work();
process.stderr.write(`cpu_ms ${spentMs() - before}\n`);
process.exit();
