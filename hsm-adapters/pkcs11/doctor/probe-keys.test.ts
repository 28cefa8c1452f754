import { describe, expect, test } from 'vitest';
import { callsOf } from '../../../test/fakes/modules/ml-dsa-cryptoki.ts';
import { generic } from '../../profiles/generic.ts';
import type { DoctorFinding } from '../../protocol/doctor-frames.ts';
import { ckr } from '../cryptoki/ckr.ts';
import { CKA } from '../cryptoki/constants.ts';
import { type Attribute, CkrError, type Cryptoki, type SessionHandle } from '../cryptoki/cryptoki.ts';
import { ProbeKeys, removeProbeKeys } from './probe-keys.ts';

/** A fake token that generates keys unless `refuse` rejects them, and cannot read them back. */
async function tokenThat(
  refuse: (asked: { readonly canWrite: boolean; readonly isDurable: boolean }) => string | undefined,
) {
  const told: DoctorFinding[] = [];
  const asked: string[] = [];
  const cryptoki = {
    mechanisms: () => new Set([0x1080]),
    openSession: (...args: string[]) => Buffer.from(args.at(-1) ?? ''),
    closeSession: () => undefined,
    findObjects: () => [],
    attribute: () => Buffer.of(0),
    generateKey: (session: SessionHandle, _how: unknown, template: readonly Attribute[]) => {
      const isDurable = template.find(({ type }) => type === CKA.TOKEN)?.value === true;
      asked.push(`${isDurable ? 'lasting' : 'temporary'}, ${told.length} told`);
      const code = refuse({ canWrite: session.toString() === 'read-write', isDurable });
      if (code !== undefined) throw new CkrError(ckr(code), 'C_GenerateKey');
      return Buffer.alloc(8);
    },
  } as unknown as Cryptoki;
  const keys = new ProbeKeys(callsOf(cryptoki), (finding) => told.push(finding));
  return { key: await keys.key(generic, { type: 'aes', bytes: 32 }, 'encrypt'), told, asked };
}

describe('a test key that `doctor` creates', () => {
  test('is requested as a persistent token object, and is reported to the caller before generation starts', async () => {
    const { key, asked, told } = await tokenThat(() => 'CKR_TEMPLATE_INCONSISTENT');
    expect(asked).toEqual(['lasting, 1 told']);
    expect(told).toMatchObject([{ kind: 'trial-key', is: 'made' }]);
    expect(key).toMatchObject({ cause: 'template' });
  });

  test('is a session object, created in a read-write session, if the token is full', async () => {
    const { key } = await tokenThat(({ canWrite, isDurable }) =>
      isDurable ? 'CKR_DEVICE_MEMORY' : canWrite ? undefined : 'CKR_SESSION_READ_ONLY',
    );
    expect(key).toMatchObject({
      object: { spec: { type: 'aes' } },
      notCreated: expect.stringContaining('CKR_DEVICE_MEMORY'),
    });
  });

  test('is not requested twice if the token does not support its type', async () => {
    const { key, asked } = await tokenThat(() => 'CKR_MECHANISM_INVALID');
    expect(key).toMatchObject({ why: expect.stringContaining('CKR_MECHANISM_INVALID') });
    expect(asked).toHaveLength(1);
  });

  test('is not requested twice after a generic error, because a refusal can use up a handle of the module', async () => {
    const { key, asked } = await tokenThat(() => 'CKR_GENERAL_ERROR');
    expect(key).toMatchObject({ cause: 'template' });
    expect(asked).toHaveLength(1);
  });
});

test('removing test keys spares other keys if the PKCS#11 module ignores the search template', () => {
  const destroyed: Buffer[] = [];
  const cryptoki = {
    findObjects: () => [Buffer.of(1)],
    attribute: () => Buffer.from('a production key'),
    requirePresent: () => undefined,
    destroyObject: (_session: Buffer, object: Buffer) => destroyed.push(object),
  } as unknown as Cryptoki;
  removeProbeKeys(
    cryptoki,
    Buffer.alloc(8) as SessionHandle,
    [{ ckaId: 'ab'.repeat(16), label: 'a test key of doctor' }],
    () => undefined,
  );
  expect(destroyed).toEqual([]);
});

test('removing a test key spares a production key with the same short CKA_ID', () => {
  const objects = new Set(['a production key', 'a test key of doctor']);
  const cryptoki = {
    findObjects: () => [...objects].map((label) => Buffer.from(label)),
    attribute: (_session: Buffer, object: Buffer, type: number) =>
      type === CKA.ID ? Buffer.of(1, 2) : object,
    requirePresent: () => undefined,
    destroyObject: (_session: Buffer, object: Buffer) => objects.delete(object.toString()),
  } as unknown as Cryptoki;
  const key = { ckaId: '0102', label: 'a test key of doctor' };
  removeProbeKeys(cryptoki, Buffer.alloc(8) as SessionHandle, [key], () => undefined);
  expect([...objects]).toEqual(['a production key']);
});

test('does not report a test key as removed if the search is empty only because the token is unavailable', () => {
  const told: DoctorFinding[] = [];
  const cryptoki = {
    findObjects: () => [],
    requirePresent: () => {
      throw new CkrError(ckr('CKR_TOKEN_NOT_PRESENT'), 'C_GetSlotInfo');
    },
  } as unknown as Cryptoki;
  const key = { ckaId: '0102', label: 'a test key of doctor' };
  removeProbeKeys(cryptoki, Buffer.alloc(8) as SessionHandle, [key], (finding) => told.push(finding));
  expect(told).toEqual([]);
});
