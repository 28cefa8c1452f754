/** Decides which changes to the templates of new keys are allowed. */

import { CKA } from '../../broker/base/pkcs11-attributes.ts';
import type { Profile, ProfileOverrides, TemplateChange } from './profile.ts';

/** No key template has these. A configuration gives them by number, and they count as unverified. */
const UNNAMED: ReadonlySet<number> = new Set([
  CKA.CERTIFICATE_TYPE,
  CKA.ISSUER,
  CKA.SERIAL_NUMBER,
  CKA.TRUSTED,
  CKA.CERTIFICATE_CATEGORY,
  CKA.START_DATE,
  CKA.END_DATE,
  CKA.PUBLIC_KEY_INFO,
  CKA.KEY_GEN_MECHANISM,
]);
const TYPES: ReadonlyMap<string, number> = new Map(
  Object.entries(CKA)
    .filter(([, type]) => !UNNAMED.has(type))
    .map(([name, type]) => [`CKA_${name}`, type]),
);
const USAGE = /^CKA_((SIGN|VERIFY)(_RECOVER)?|ENCRYPT|DECRYPT|WRAP|UNWRAP|DERIVE)$/;
const SAFE_VALUES: Readonly<Record<string, boolean>> = {
  CKA_TOKEN: true,
  CKA_PRIVATE: true,
  CKA_SENSITIVE: true,
  CKA_EXTRACTABLE: false,
  CKA_MODIFIABLE: false,
  CKA_COPYABLE: false,
};
/** Key material, size and history, and CKA_TRUSTED. */
const FIXED: readonly number[] = [
  CKA.VALUE,
  CKA.VALUE_LEN,
  CKA.LOCAL,
  CKA.NEVER_EXTRACTABLE,
  CKA.ALWAYS_SENSITIVE,
  CKA.TRUSTED,
];
const isRsaPart = (type: number): boolean =>
  type >= CKA.MODULUS && type <= 0x128 && type !== CKA.PUBLIC_EXPONENT;

export function attributeType({ attribute }: TemplateChange): number {
  return TYPES.get(attribute) ?? Number(attribute);
}

/** Returns the value that protects a key, or undefined if the attribute is not about protection. */
export function safeValue({ attribute }: TemplateChange): boolean | undefined {
  return USAGE.test(attribute) ? false : SAFE_VALUES[attribute];
}

/** Returns the reason that the configuration refuses a change. Leaving a flag out is safe, because keys are read back. */
export function changeProblem(change: TemplateChange): string | undefined {
  const { attribute, value, object } = change;
  const type = attributeType(change);
  if (Number.isNaN(type)) return `unknown attribute ${attribute}: write its number, such as "0x80000001"`;
  const name = [...TYPES].find(([, known]) => known === type)?.[0] ?? attribute;
  if (name !== attribute) return `${attribute} is a standard attribute: write \`${name}\``;
  if (type === CKA.ID || (type === CKA.LABEL && value !== 'omit'))
    return `${name} identifies the key: use \`id_format\`, \`id_bytes\`, \`label_format\` or \`max_label_bytes\``;
  if (value === 'omit') return undefined;
  // A nested template, such as CKA_WRAP_TEMPLATE, consists of pointers.
  if (FIXED.includes(type) || isRsaPart(type) || type >>> 8 === 0x40_0002)
    return `${name} cannot be set by an override`;
  const safe = safeValue(change);
  if (safe === undefined || value === safe || (object === 'public' && type !== CKA.TOKEN)) return undefined;
  return `that value of ${name} would weaken the key: write \`${safe}\` or \`omit\``;
}

/** Returns the attributes whose effect reading a key back may not reveal. */
export function unverifiedAttributes(
  { omits }: Profile,
  { templates = [] }: ProfileOverrides = {},
): readonly string[] {
  const changed = templates.filter(
    ({ attribute, value }) => !TYPES.has(attribute) || (USAGE.test(attribute) && value === 'omit'),
  );
  return [...new Set([...omits, ...changed.map(({ attribute }) => attribute)])];
}
