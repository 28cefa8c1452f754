import { hash } from 'node:crypto';
import { beforeEach, expect, it } from 'vitest';
import {
  API,
  callerOf,
  callFor,
  KeyUseFixture,
  policyOf,
} from '../../../test/fakes/key-use/key-use-fixture.ts';

const key = 'app/sign';
const DIGEST = hash('sha256', 'release', 'buffer');
const DENIED = { reason: 'POLICY_DENIED' };
const caller = callerOf();
let fixture: KeyUseFixture;
beforeEach(async () => {
  fixture = new KeyUseFixture();
  await fixture.create(key, 'ES256');
  return () => fixture.close();
});

function allowOnlyRelease() {
  const when = `request.digest == "sha256:${DIGEST.toString('hex')}"`;
  const rules = [{ id: 'release', workloads: [API], keys: [key], operations: ['sign'], when }];
  fixture.policy = policyOf(JSON.stringify({ version: 1, rules }), 'sha256:next');
}

/** Signing the same content again is a retry. */
function sign(kind: 'message' | 'digest', content: Buffer | string) {
  const bytes = Buffer.from(content);
  const requestId = hash('sha256', kind + bytes.toString('hex'), 'buffer');
  const request = { key, version: 0, algorithm: 'ES256', [kind]: bytes, requestId };
  const call = callFor();
  const { once, signing } = fixture.keyUse;
  return once('Sign')(caller, call, request, () =>
    signing.sign(caller, call, { ...request, content: { kind, bytes }, der: false }),
  );
}

it('`request.digest` is the digest of the content that is signed', async () => {
  allowOnlyRelease();
  expect(await sign('message', 'release')).toMatchObject({ version: 1 });
  expect(await sign('digest', DIGEST)).toMatchObject({ version: 1 });
  await expect(sign('message', DIGEST)).rejects.toMatchObject(DENIED);
  await expect(sign('digest', Buffer.alloc(32, 1))).rejects.toMatchObject(DENIED);
});

it("authorises a retry with its own digest, not that of the connection's earlier request", async () => {
  const { signature } = await sign('message', 'release');
  await sign('message', 'nightly');
  allowOnlyRelease();
  expect(await sign('message', 'release')).toMatchObject({ signature });
  await expect(sign('message', 'nightly')).rejects.toMatchObject(DENIED);
});

it('recognises the retry of a large message, and no other message under its id', async () => {
  const message = Buffer.alloc(1 << 20, 1);
  const signOnce = (bytes: Buffer) => {
    const request = { key, version: 0, algorithm: 'ES256', message: bytes, requestId: DIGEST };
    const call = callFor();
    const { once, signing } = fixture.keyUse;
    return once('Sign')(caller, call, request, () =>
      signing.sign(caller, call, { ...request, content: { kind: 'message', bytes }, der: false }),
    );
  };
  const { signature } = await signOnce(message);
  expect(Buffer.compare((await signOnce(message)).signature, signature)).toBe(0);
  expect(message).toHaveLength(1 << 20);
  await expect(signOnce(message.fill(2, message.length - 1))).rejects.toThrow('request_id');
});
