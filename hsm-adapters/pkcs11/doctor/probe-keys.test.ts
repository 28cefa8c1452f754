import { describe, expect, test } from 'vitest';
import { generic } from '../../profiles/generic.ts';
import type { DoctorFinding } from '../../protocol/doctor-frames.ts';
import { ckr } from '../cryptoki/ckr.ts';
import { CKA } from '../cryptoki/constants.ts';
import {
  type Attribute,
  CkrError,
  type Cryptoki,
  type SessionHandle,
  type SlotHandle,
} from '../cryptoki/cryptoki.ts';
import { ProbeKeys } from './probe-keys.ts';

/** A fake token that generates keys unless `refuse` rejects them, and cannot read them back. */
function tokenThat(
  refuse: (asked: { readonly canWrite: boolean; readonly isLasting: boolean }) => string | undefined,
) {
  const told: DoctorFinding[] = [];
  const asked: string[] = [];
  const cryptoki = {
    mechanisms: () => new Set([0x1080]),
    openSession: (_slot: Buffer, access: string) => Buffer.from(access),
    closeSession: () => undefined,
    findObjects: () => [],
    generateKey: (session: SessionHandle, _how: unknown, template: readonly Attribute[]) => {
      const isLasting = template.find(({ type }) => type === CKA.TOKEN)?.value === true;
      asked.push(`${isLasting ? 'lasting' : 'temporary'}, ${told.length} told`);
      const code = refuse({ canWrite: session.toString() === 'read-write', isLasting });
      if (code !== undefined) throw new CkrError(ckr(code), 'C_GenerateKey');
      return Buffer.alloc(8);
    },
  } as unknown as Cryptoki;
  const slot = Buffer.alloc(8) as unknown as SlotHandle;
  const keys = new ProbeKeys(cryptoki, slot, generic, (finding) => told.push(finding));
  return { key: keys.key({ type: 'aes', bytes: 32 }, 'encrypt'), told, asked };
}

describe('C4: a key to try a token with', () => {
  test('is a session object, also where sessions that only read may not make one', () => {
    const { key, told } = tokenThat(({ canWrite }) => (canWrite ? undefined : 'CKR_SESSION_READ_ONLY'));
    expect(key).toMatchObject({ object: { spec: { type: 'aes' } } });
    expect(told).toEqual([]);
  });

  test('is made as `keys create` makes it where there are no session objects, and told before it can be there', () => {
    const { asked, told } = tokenThat(({ isLasting }) =>
      isLasting ? 'CKR_DEVICE_MEMORY' : 'CKR_TEMPLATE_INCONSISTENT',
    );
    expect(asked).toEqual(['temporary, 0 told', 'lasting, 1 told']);
    expect(told).toMatchObject([{ kind: 'trial-key', is: 'made' }]);
  });

  test('is not asked for twice where the token makes none of its kind', () => {
    const { key, asked } = tokenThat(() => 'CKR_MECHANISM_INVALID');
    expect(key).toContain('CKR_MECHANISM_INVALID');
    expect(asked).toHaveLength(1);
  });
});
