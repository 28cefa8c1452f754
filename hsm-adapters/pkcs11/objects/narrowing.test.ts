import { expect, it } from 'vitest';
import type { AsyncCryptoki } from '../cryptoki/async-cryptoki.ts';
import { ckr } from '../cryptoki/ckr.ts';
import { CKA } from '../cryptoki/constants.ts';
import { type Attribute, CkrError } from '../cryptoki/cryptoki.ts';
import { narrow } from './narrowing.ts';

const CKA_TRUSTED = 0x86;

/** Each handle is the set of its object's true flags. Only CKA_DECRYPT can be cleared. */
const cryptoki = {
  optionalAttribute: async (_: unknown, object: Set<number>, type: number) =>
    Buffer.of(Number(object.has(type))),
  async setAttributes(_: unknown, object: Set<number>, template: Attribute[]) {
    if (template.some(({ type }) => type !== CKA.DECRYPT))
      throw new CkrError(ckr('CKR_ATTRIBUTE_READ_ONLY'), 'C_SetAttributeValue');
    object.delete(CKA.DECRYPT);
  },
} as unknown as AsyncCryptoki;

function narrowPair(publicFlags: readonly number[]) {
  const own = new Set([CKA.MODIFIABLE, CKA.SENSITIVE, CKA.SIGN, CKA.SIGN_RECOVER, CKA.DECRYPT]);
  return {
    own,
    changed: narrow(cryptoki, 0 as never, own as never, [new Set(publicFlags) as never], 'sign'),
  };
}

it('narrows a key although the token keeps the flags that give no power', async () => {
  expect(await narrowPair([CKA.WRAP, CKA.DERIVE]).changed).toEqual(['decrypt']);
});

it('changes nothing if a trusted public key would still wrap', async () => {
  const { own, changed } = narrowPair([CKA.WRAP, CKA_TRUSTED]);
  await expect(changed).rejects.toThrow('its public key object cannot be modified');
  expect(own).toContain(CKA.DECRYPT);
});
