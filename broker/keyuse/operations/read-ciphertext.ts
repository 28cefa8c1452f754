/** Parses a ciphertext, and checks that it fits the key version that it names. */

import {
  type EncryptionAlgorithm,
  isEncryptionAlgorithm,
  isRsaEncryption,
} from '../../../hsm-adapters/algorithms.ts';
import {
  type EncryptionContext,
  encryptionContextProblem,
  nonEmptyContext,
} from '../../base/context-limits.ts';
import { ciphertextRejected, Failure } from '../../common/errors/failure.ts';
import { isSurelyText } from '../../common/text/encoded-bytes.ts';
import {
  associatedDataFor,
  type Ciphertext,
  IV_BYTES,
  isOwnAssociatedData,
  needsGuessLimit,
  parseCiphertext,
  splitRawCiphertext,
  TAG_BYTES,
} from '../../keys/ciphertext.ts';
import type { KeyVersion } from '../../keys/key-catalog.ts';
import type { Call } from '../idempotency/call.ts';
import { associatedDataProblem, MAX_PLAINTEXT_BYTES, textProblem } from '../request-validation.ts';
import type { OperationParts, OperationRequest } from '../steps/operation.ts';
import { type Intent, type KeyPermitted, Refused, type Use } from '../use.ts';

const HAS_RAW_FORM = { A256GCM: true, 'RSA-OAEP-256': true } satisfies Record<EncryptionAlgorithm, boolean>;

/** Starts an envelope, and also the label with which its data key is wrapped. */
const ENVELOPE_PREFIX = Buffer.from('lastmile-envelope-v');

interface RawParameters {
  readonly version: number;
  readonly algorithm: string;
  readonly iv: Uint8Array;
}

export interface DecryptRequest {
  readonly key: string;
  readonly raw?: RawParameters | null;
  /** For re-encryption: `ciphertext` has no context, and `encryptionContext` applies to the new one. */
  readonly addEncryptionContext?: boolean;
  /** For re-encryption: the caller has replaced `ciphertext` itself, and wants no new one. */
  readonly discard?: boolean;
  /** For re-encryption: `ciphertext` is a wrapped data key, whether or not it has a label. */
  readonly dataKey?: boolean;
  /** Without `raw`, the output of Encrypt or GenerateDataKey, which names its algorithm and key version. */
  readonly ciphertext: Uint8Array;
  readonly associatedData: Uint8Array;
  readonly encryptionContext?: EncryptionContext;
}

interface CiphertextRequest extends OperationRequest {
  readonly version: number;
  /** @throws Refused unless the permitted version may decrypt the ciphertext */
  readonly check: (permitted: KeyPermitted, use: Use) => PermittedCiphertext;
}

export interface PermittedCiphertext {
  readonly permitted: KeyPermitted;
  readonly parsed: Omit<Ciphertext, 'key' | 'version'>;
  /** The complete ciphertext, by whose digest the audit log identifies it. */
  readonly record: Uint8Array;
  /** As the token receives it. */
  readonly associatedData: Uint8Array;
}

/** Adds the request's encryption context. An invalid one must not reach the audit log: `validateRequest` refuses it. */
export function withContext(
  call: Call,
  request: Pick<DecryptRequest, 'encryptionContext'>,
  intent: Intent,
): Intent {
  const encryption = nonEmptyContext(request.encryptionContext);
  if (encryption === undefined) return intent;
  const problem =
    intent.operation === 'decrypt-raw'
      ? 'a raw ciphertext has no encryption context'
      : encryptionContextProblem(encryption);
  call.contextProblem ??= problem;
  return problem === undefined ? { ...intent, encryption } : intent;
}

export function readCiphertext(
  parts: OperationParts,
  call: Call,
  request: DecryptRequest,
  operation: 'decrypt' | 're-encrypt',
): CiphertextRequest {
  if (request.raw) return readRaw(call, request, request.raw, operation);
  const { key, ciphertext } = request;
  const parsed = parseCiphertext(ciphertext);
  const addsContext = operation === 're-encrypt' && request.addEncryptionContext === true;
  const intent = withContext(call, request, {
    operation,
    ...(addsContext && { addsContext }),
    keepsDataKey: keepsDataKey(request, operation),
    request: { key, algorithm: parsed?.algorithm ?? '', version: parsed?.version ?? 0 },
    content: 'ciphertext',
    bytes: ciphertext.length,
  });
  // A ciphertext that has a context does not decrypt without it, so no context is ever replaced.
  const encryption = addsContext ? undefined : intent.encryption;
  const hint = formatHint(ciphertext, operation);
  const check: CiphertextRequest['check'] = (permitted, use) => {
    if (hint !== '') {
      const { reason, message } = ciphertextRejected();
      throw new Refused(use, new Failure(reason, `${message}${hint}`), permitted.decision);
    }
    if (parsed === undefined || !fits(parsed, permitted, request.associatedData, encryption)) {
      throw new Refused(use, ciphertextRejected(), permitted.decision);
    }
    // Otherwise a policy rollback or a mistyped key pattern would allow unlimited guesses.
    if (needsGuessLimit(parsed.header) && parts.policy().guessLimitOf(key) === undefined) {
      const message = 'the ciphertext is guess-limited: set `maxDecryptions` for its key in the policy again';
      throw new Refused(
        use,
        new Failure('KEY_UNUSABLE', message, { because: 'setting-conflict' }),
        permitted.decision,
      );
    }
    const associatedData =
      parsed.algorithm === 'A256GCM'
        ? associatedDataFor(parsed.header, request.associatedData, encryption)
        : new Uint8Array();
    return { permitted, parsed, record: ciphertext, associatedData };
  };
  const version = parsed?.key === key ? parsed.version : 0;
  return { intent, problem: () => decryptionProblem(request, addsContext, hint), version, check };
}

function keepsDataKey(request: DecryptRequest, operation: 'decrypt' | 're-encrypt'): boolean {
  if (operation !== 're-encrypt' || request.discard === true) return false;
  return request.dataKey === true || hasEnvelopePrefix(request.associatedData);
}

function hasEnvelopePrefix(bytes: Uint8Array): boolean {
  return ENVELOPE_PREFIX.equals(bytes.subarray(0, ENVELOPE_PREFIX.length));
}

/** Names an envelope or text as such, or returns ''. It reveals nothing, because it depends on no key. */
function formatHint(ciphertext: Uint8Array, operation: 'decrypt' | 're-encrypt'): string {
  if (!hasEnvelopePrefix(ciphertext)) {
    return isSurelyText(ciphertext)
      ? ' (it is text, such as hex or base64: decode it, and send the bytes)'
      : '';
  }
  const call = operation === 'decrypt' ? 'open' : 'rewrap';
  return ` (the broker takes only an envelope's wrapped key, which a library's \`${call}\` sends)`;
}

function decryptionProblem(request: DecryptRequest, addsContext: boolean, hint: string): string | undefined {
  const { length } = request.ciphertext;
  if (length === 0) return 'ciphertext is empty';
  if (length > MAX_PLAINTEXT_BYTES + 512) return `ciphertext is longer than any that Encrypt produces${hint}`;
  const hasContext = nonEmptyContext(request.encryptionContext) !== undefined;
  if (addsContext && !hasContext) return 'there is no encryption context to add';
  return associatedDataProblem(request.associatedData);
}

/** True if the permitted version can have produced the ciphertext, with this associated data and context. */
function fits(
  parsed: Ciphertext,
  { key, version }: KeyPermitted,
  associatedData: Uint8Array,
  encryption: EncryptionContext | undefined,
): boolean {
  if (parsed.key !== key) return false;
  if (parsed.version !== version.version) return false;
  if (!version.algorithms.includes(parsed.algorithm)) return false;
  if (!isRsaEncryption(parsed.algorithm)) return true;
  if (associatedData.length > 0) return false;
  if (encryption !== undefined) return false;
  // A token may accept a block without its leading zero, which the audit log would record under another digest.
  return parsed.sealed.length === modulusBytes(version);
}

export function modulusBytes({ spec }: KeyVersion): number {
  return spec.type === 'rsa' ? Math.ceil(spec.modulusBits / 8) : 0;
}

/** Reads a ciphertext that Lastmile did not produce. */
function readRaw(
  call: Call,
  request: DecryptRequest,
  raw: RawParameters,
  operation: 'decrypt' | 're-encrypt',
): CiphertextRequest {
  const { key, associatedData } = request;
  const record = Buffer.concat([raw.iv, request.ciphertext]);
  const isSupported =
    raw.algorithm === '' || (isEncryptionAlgorithm(raw.algorithm) && HAS_RAW_FORM[raw.algorithm]);
  const intent = withContext(call, request, {
    operation: operation === 'decrypt' ? 'decrypt-raw' : operation,
    isRawMigration: operation === 're-encrypt',
    keepsDataKey: keepsDataKey(request, operation),
    request: { key, algorithm: isSupported ? raw.algorithm : '', version: raw.version },
    content: 'ciphertext',
    bytes: record.length,
  });
  const problem = (): string | undefined => {
    if (raw.version === 0) return 'a raw ciphertext needs its key version';
    if (!isSupported) {
      return 'a raw ciphertext must be A256GCM or RSA-OAEP-256: CBC and PKCS#1 v1.5 are not supported';
    }
    if (record.length > (raw.iv.length || IV_BYTES) + MAX_PLAINTEXT_BYTES + TAG_BYTES) {
      return 'a raw ciphertext can hold at most 64 KiB';
    }
    return textProblem('ciphertext', request.ciphertext) ?? associatedDataProblem(associatedData);
  };
  const check: CiphertextRequest['check'] = (permitted) => {
    const { version, algorithm, decision } = permitted;
    const rejected = (why: string): Refused =>
      new Refused(permitted, ciphertextRejected(), decision, {}, why);
    const parsed = splitRawCiphertext(record, algorithm, raw.iv.length);
    if (parsed === undefined || !version.algorithms.includes(parsed.algorithm)) {
      throw rejected('the algorithm, or the length of the IV or tag, does not fit the key');
    }
    if (isRsaEncryption(algorithm) && associatedData.length > 0) {
      throw rejected('RSA-OAEP-256 has no associated data');
    }
    // An adopted key may have belonged to a broker, whose ciphertexts must keep their context.
    if (isOwnAssociatedData(associatedData)) {
      throw rejected("the associated data is in Lastmile's own format");
    }
    return { permitted, parsed, record, associatedData };
  };
  return { intent, problem, version: raw.version, check };
}
