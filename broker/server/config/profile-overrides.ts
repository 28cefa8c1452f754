/** Defines `tokens[].overrides`, which corrects a built-in HSM profile for one token. */

import { z } from 'zod';
import { ALGORITHMS, CURVES } from '../../../hsm-adapters/algorithms.ts';
import { OMITTABLE_ATTRIBUTES, type ProfileOverrides } from '../../../hsm-adapters/profiles/profile.ts';
import { RETURN_CODES } from '../../../hsm-adapters/profiles/return-codes.ts';
import { changeProblem } from '../../../hsm-adapters/profiles/template-changes.ts';
import { nearestName, quoteSource, type SourceIssue } from '../../../policy/source/source-issue.ts';
import { isRecord } from '../../base/unknown.ts';
import * as rules from '../../common/config/security-rules.ts';
import { LIVE, setting } from '../../common/config/setting.ts';

const keyTypes = z.array(z.enum(['ec', 'ed25519', 'ml-dsa', 'rsa', 'aes', 'hmac']));
const mechanism = z.int().min(1).max(0xffff_ffff);
const VALUE_FORMS = 'a boolean, a number, bytes such as `hex:0102`, or `omit`';
const templateChange = z
  .strictObject({
    attribute: z
      .string()
      .regex(
        /^(CKA_[A-Z_]+|0x[0-9a-f]{8})$/,
        'expected a `CKA_` name, or a quoted number such as "0x80000001"',
      )
      .describe('A `CKA_` name or a quoted hex number.'),
    value: z
      .union([
        z.boolean(),
        z.int().min(0).max(0xffff_ffff),
        z.string().regex(/^(omit|hex:([0-9a-fA-F]{2})+)$/, `expected ${VALUE_FORMS}`),
      ])
      .describe(`The new value: ${VALUE_FORMS}.`),
    object: z.enum(['public', 'private', 'secret']).optional().describe('Only for this class of key object.'),
    keys: z
      .array(z.enum([...keyTypes.element.options, ...CURVES]))
      .min(1)
      .optional()
      .describe('Only for these key types or curves.'),
    purpose: z.enum(['sign', 'encrypt', 'mac']).optional().describe('Only for keys with this purpose.'),
  })
  .superRefine((change, context) => {
    const message = changeProblem(change);
    if (message !== undefined) context.addIssue({ code: 'custom', message });
  });

const overrides = z
  .strictObject({
    lacks: z.array(z.enum(ALGORITHMS)).describe('Algorithms that do not work, even if the token lists them.'),
    makes: keyTypes.describe('Key types that the token can generate.'),
    omits: z
      .array(z.enum(OMITTABLE_ATTRIBUTES))
      .describe(
        'Attributes that the module does not support. They are not sent, and are shown as unverified.',
      ),
    refinements: z
      .record(
        z.string().regex(/^(CKR_[A-Z_]+|0x[0-9a-f]{8})$/),
        z.enum([
          'REQUEST_INVALID',
          'CIPHERTEXT_REJECTED',
          'KEY_UNUSABLE',
          'SESSION_LOST',
          'TOKEN_UNREACHABLE',
          'OPERATION_UNSUPPORTED',
        ]),
      )
      .describe(
        'The meaning of return codes, by `CKR_` name or quoted hex number. Adds to the profile’s. A login that fails with a code listed as `TOKEN_UNREACHABLE` is retried, so never list the code for a wrong PIN.',
      ),
    private_public_keys: z.boolean().describe('The value of CKA_PRIVATE for public key objects.'),
    gcm_iv: z
      .enum(['caller', 'parameter', 'prefix', 'suffix'])
      .describe(
        '`caller` if Lastmile supplies the AES-GCM IV. Otherwise where the HSM returns the IV that it generates.',
      ),
    gcm_iv_bytes: z.int().min(12).max(16).describe('The length of an IV that the HSM generates.'),
    gcm_mechanism: mechanism.describe('A vendor’s mechanism number to use instead of CKM_AES_GCM.'),
    max_message_bytes: z
      .int()
      .min(256)
      .describe(
        'The longest message that the device accepts for EdDSA, ML-DSA, HMAC and AES-GCM. For AES-GCM it includes the associated data, the key’s name and 21 more bytes.',
      ),
    max_objects: z
      .int()
      .min(1)
      .describe('The number of key versions that the device can hold. `status` warns at three quarters.'),
    typed_hmac_keys: z.boolean().describe('Create HMAC keys with a type such as CKK_SHA256_HMAC.'),
    templates: z
      .array(templateChange)
      .describe(
        'Attributes to set in, or omit from, the templates of new keys. Adds to the profile’s. A key that reads back as less protected is destroyed.',
      ),
    id_format: z.enum(['binary', 'alphanumeric']).describe('The form of a new key’s CKA_ID.'),
    id_bytes: z
      .int()
      .min(1)
      .max(64)
      .describe('The length of a new key’s CKA_ID. Below 16, its label gets a random suffix.'),
    label_format: z.enum(['text', 'alphanumeric']).describe('The form of a new key’s CKA_LABEL.'),
    max_label_bytes: z.int().min(8).max(255).describe('A new key’s CKA_LABEL is shortened to this length.'),
    crossed_usages: z
      .boolean()
      .describe('CKA_SIGN and CKA_ENCRYPT share one flag, as do CKA_DECRYPT and CKA_VERIFY.'),
    usage_from_mechanisms: z
      .boolean()
      .describe('Read a key’s usage from CKA_ALLOWED_MECHANISMS instead of its flags.'),
    shared_login: z.boolean().describe('All processes of the host share one login, so workers take turns.'),
    login_per_session: z
      .boolean()
      .describe('Each session needs its own login, so the worker keeps the PIN in memory.'),
    probe: z
      .enum(['random', 'token-info'])
      .describe('The call that checks an idle token: C_GenerateRandom or C_GetTokenInfo.'),
    deep_bind: z.boolean().describe('`false` lets Node’s OpenSSL override the one that the module links.'),
    read_only_sessions: z.boolean().describe('Whether the module supports read-only sessions.'),
    key_wrap: z
      .strictObject({
        aes_kwp: mechanism.describe('The mechanism number of AES key wrap with padding (RFC 5649).'),
        aes_kw: mechanism.describe('The mechanism number of AES key wrap (RFC 3394).'),
        oaep_hashes: z
          .array(z.enum(['sha256', 'sha1']))
          .describe('The hashes that RSA-OAEP unwrapping accepts.'),
        wraps: keyTypes.describe('Key types that the token can wrap for replication.'),
        unwraps: keyTypes.describe('Key types that the token can unwrap.'),
        hides_unwrapped_length: z.boolean().describe('CKA_VALUE_LEN of an unwrapped secret key reads as 0.'),
        value_len_on_unwrap: z.boolean().describe('Send CKA_VALUE_LEN when unwrapping a secret key.'),
      })
      .partial()
      .describe('Key wrapping.'),
  })
  .partial();

export const overridesSchema = setting(overrides.optional(), {
  description:
    'Corrections to the profile. Each value replaces the profile’s, and is audited. Custody, transport and fitness for production cannot be overridden.',
  reload: LIVE,
  security: rules.ANY,
  isOneValue: true,
});

/** Replaces the schema's "unknown field" for the profile fields that security decisions depend on. */
export function explainFixedField(issue: SourceIssue): SourceIssue {
  const field = /^tokens\[\d+\]\.overrides\.(custody|unfit|transport)$/.exec(issue.path)?.[1];
  if (field === undefined) return issue;
  const { file, line, column, path } = issue;
  const message = `\`${field}\` cannot be overridden, because it determines which keys the token may hold: remove it, or select the \`profile\` that matches the device`;
  return { file, line, column, path, message };
}

/** Workers look up a standard code by its name and any other by its number. Other spellings would never match. */
export function refinementFinding(code: string): string | undefined {
  if (code.startsWith('0x')) {
    const name = RETURN_CODES.find(([number]) => number === Number(code))?.[1];
    return name && `${code} is a standard return code: write \`${name}\``;
  }
  const names = RETURN_CODES.map(([, name]) => name);
  if (names.includes(code)) return undefined;
  const nearest = nearestName(code, names);
  return `${quoteSource(code)} is not a standard return code: write ${nearest === undefined ? '' : `\`${nearest}\`, or `}a vendor's code as a quoted number, such as "0x80000004"`;
}

export function toOverrides(written: z.output<typeof overrides>): ProfileOverrides {
  const camelCase = (fields: object): object =>
    Object.fromEntries(
      Object.entries(fields).map(([name, value]) => [
        name.replaceAll(/_([a-z])/g, (_, letter: string) => letter.toUpperCase()),
        name === 'key_wrap' && isRecord(value) ? camelCase(value) : value,
      ]),
    );
  return camelCase(written);
}
