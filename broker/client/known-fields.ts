/** Lists the fields that each method of the SDK takes. The compiler keeps the lists equal to the types. */

import type { ProfileOptions } from './connect-options.ts';
import type { EscrowInput, RecoverInput } from './escrow.ts';
import type { Argument, Fields } from './field-check.ts';
import type {
  ClaimKeyInput,
  DataKeyInput,
  DecryptInput,
  EncryptInput,
  KeyRef,
  KeySetInput,
  MacInput,
  PublicKeyInput,
  ReEncryptInput,
  SignInput,
  VerifyInput,
  VerifyMacInput,
} from './inputs-and-results.ts';
import type { WatchOptions } from './key-watch.ts';
import type { CertifyOpenPgpInput } from './openpgp-certification.ts';
import type { OpenInput, OpenStreamInput, SealInput, SealStreamInput } from './sealing.ts';
import type { TrailQuestion } from './trail.ts';
import type {
  EvidenceSource,
  HardwareEvidenceSource,
  IdentityOptions,
} from './transport/identity-options.ts';
import type { CallOptions, RequestContext } from './transport/transport.ts';
import type {
  SignCertificateInput,
  SignDsseInput,
  SignJwtInput,
  SignSshCertificateInput,
} from './typed-signing.ts';

type KeysOf<T> = T extends unknown ? keyof T : never;
type FieldsOf<T> = Record<KeysOf<T>, true | Fields>;

const KEY = { key: true, version: true } satisfies FieldsOf<KeyRef>;
const ALGORITHM = { ...KEY, algorithm: true } as const;
const BOUND = { associatedData: true, encryptionContext: true } as const;
const PASSCODE = { key: true, passcode: true, encryptionContext: true } as const;
const SIGN = {
  ...ALGORITHM,
  message: true,
  digest: true,
  signatureFormat: true,
  manifest: true,
} satisfies FieldsOf<SignInput>;
const MAC = { ...ALGORITHM, message: true } satisfies FieldsOf<MacInput>;
const DECRYPT = {
  key: true,
  ciphertext: true,
  ...BOUND,
  raw: { version: true, algorithm: true, iv: true } satisfies FieldsOf<DecryptInput['raw']>,
} satisfies FieldsOf<DecryptInput>;
const SEAL = { key: true, plaintext: true, ...BOUND } satisfies FieldsOf<SealInput | SealStreamInput>;
const OPEN = { key: true, ciphertext: true, ...BOUND } satisfies FieldsOf<OpenInput | OpenStreamInput>;
const CSR = { ...ALGORITHM, profile: true, lifetimeSeconds: true, csr: true } as const;

const CONTEXT = { tool: true, artefact: true, reason: true, ticket: true } satisfies FieldsOf<RequestContext>;

const CALL = {
  deadlineMs: true,
  signal: true,
  waitForApproval: true,
  emergency: true,
  context: CONTEXT,
  toolIsDefault: true,
  requestId: true,
  onRetry: true,
} satisfies FieldsOf<CallOptions>;

const JWT_SOURCE = {
  from: true,
  kind: true,
  path: true,
  name: true,
  audience: true,
  address: true,
  spiffeId: true,
  command: true,
  get: true,
} satisfies FieldsOf<EvidenceSource>;

/** The first argument of the methods that take an input and call options. */
const INPUTS = {
  sign: SIGN,
  verify: { ...SIGN, signature: true } satisfies FieldsOf<VerifyInput>,
  certifyOpenPgp: {
    ...ALGORITHM,
    publicKey: true,
    userId: true,
    signedAt: true,
    subpackets: true,
  } satisfies FieldsOf<CertifyOpenPgpInput>,
  encrypt: { ...ALGORITHM, plaintext: true, ...BOUND } satisfies FieldsOf<EncryptInput>,
  decrypt: DECRYPT,
  reEncrypt: {
    ...DECRYPT,
    addEncryptionContext: true,
    discard: true,
    dataKey: true,
  } satisfies FieldsOf<ReEncryptInput>,
  seal: SEAL,
  sealStream: SEAL,
  open: OPEN,
  openStream: OPEN,
  rewrap: OPEN,
  escrow: { ...PASSCODE, secret: true } satisfies FieldsOf<EscrowInput>,
  recover: { ...PASSCODE, record: true } satisfies FieldsOf<RecoverInput>,
  mac: MAC,
  verifyMac: { ...MAC, mac: true } satisfies FieldsOf<VerifyMacInput>,
  generateDataKey: { ...KEY, length: true, ...BOUND } satisfies FieldsOf<DataKeyInput>,
  getPublicKey: {
    ...KEY,
    accepts: true,
    passive: true,
    holder: true,
    all: true,
    withNext: true,
  } satisfies FieldsOf<PublicKeyInput>,
  getKeySet: { key: true, accepts: true, passive: true } satisfies FieldsOf<KeySetInput>,
  confirmKeyVersion: KEY,
  claimKey: {
    pool: true,
    algorithm: true,
    rsaBits: true,
    id: true,
    label: true,
  } satisfies FieldsOf<ClaimKeyInput>,
  releaseKey: { key: true },
  getTrail: { since: true, until: true, pageToken: true } satisfies FieldsOf<TrailQuestion>,
  signJwt: {
    ...ALGORITHM,
    claims: true,
    lifetimeSeconds: true,
    notBefore: true,
    payload: true,
    type: true,
    spkiKid: true,
    certificate: true,
    embedJwk: true,
  } satisfies FieldsOf<SignJwtInput>,
  signCertificate: {
    ...CSR,
    publicKey: true,
    subject: { type: true, value: true },
    dnsNames: true,
    uris: true,
    emailAddresses: true,
    ipAddresses: true,
    kid: true,
  } satisfies FieldsOf<SignCertificateInput>,
  // The names come from the CSR, so any others would be dropped.
  'signCertificate({ csr })': CSR,
  signDsse: { ...ALGORITHM, payloadType: true, payload: true } satisfies FieldsOf<SignDsseInput>,
  signSshCertificate: {
    ...ALGORITHM,
    publicKey: true,
    type: true,
    principals: true,
    lifetimeSeconds: true,
    keyId: true,
    extensions: true,
    criticalOptions: true,
  } satisfies FieldsOf<SignSshCertificateInput>,
} satisfies Record<string, Fields>;

/** The methods that take one object with fields. */
const OPTIONS = {
  connect: {
    profile: true,
    instance: true,
    target: true,
    brokerId: true,
    svid: {
      certificateFile: true,
      keyFile: true,
      trustBundleFile: true,
      workloadApi: true,
      spiffeId: true,
    } satisfies FieldsOf<IdentityOptions['svid']>,
    selfSigned: { trustBundleFile: true, keyFile: true } satisfies FieldsOf<IdentityOptions['selfSigned']>,
    evidence: {
      ...JWT_SOURCE,
      tcti: true,
      ekCertificateFile: true,
      endorsementPasswordFile: true,
    } satisfies FieldsOf<EvidenceSource | HardwareEvidenceSource>,
    onBehalfOf: JWT_SOURCE,
    statements: true,
    statementSubject: true,
    proof: true,
    onEvidence: true,
    env: true,
    deadlineMs: true,
    maxAttempts: true,
    openTelemetry: true,
    context: CONTEXT,
    strict: true,
    maxInFlight: true,
    dataKeyCache: { maxAgeMs: true, maxUses: true },
    envelopeVersion: true,
    refuseAesEnvelopeV3: true,
    allowAesEnvelopeV3: true,
  } satisfies FieldsOf<ProfileOptions>,
  onBehalfOf: JWT_SOURCE,
  signStream: { maxInFlight: true },
  watchKeys: {
    keys: true,
    accepts: true,
    passive: true,
    signal: true,
    deadlineMs: true,
  } satisfies FieldsOf<WatchOptions>,
  listKeys: { keys: true, ...CALL },
  signJws: { ...KEY, ...CALL },
  call: CALL,
  identity: CALL,
  generateRandom: CALL,
  getReceipt: CALL,
  listApprovals: CALL,
  withdrawApproval: CALL,
  withdrawOpenedApprovals: CALL,
} satisfies Record<string, Fields>;

/** The fields of the results that programs spread into requests, as in `verify({ ...request, ...signed })`. */
export const RESULTS = [
  ['signature', 'version', 'log'],
  ['ciphertext', 'version', 'log'],
  ['ciphertext', 'version'],
  ['plaintext', 'version'],
  ['plaintext', 'version', 'log'],
  ['plaintext', 'wrapped', 'version', 'log'],
  ['mac', 'version', 'log'],
  ['record', 'version', 'log'],
  ['secret', 'version', 'log'],
  ['valid', 'version'],
  ['valid', 'version', 'log'],
  ['key', 'version', 'log'],
  ['jwt', 'version', 'log'],
  ['envelope', 'version', 'log'],
  ['certificate', 'pem', 'version', 'log'],
  ['certificate', 'serial', 'version', 'log'],
  ['random', 'log'],
  ['content', 'nextPageToken', 'subject', 'origin', 'until', 'verifierKeys'],
  ['key', 'purpose', 'versions'],
  ['versions', 'needs', 'mayConfirm'],
  ['operations', 'pool'],
  ['key', 'activeVersion', 'purpose', 'algorithms', 'operations'],
  ['pem', 'jwk', 'kid', 'version', 'algorithms', 'otherJwks'],
  ['pem', 'next'],
  ['pem', 'activeVersions', 'needs', 'mayConfirm'],
  ['version', 'state', 'algorithms', 'kids', 'jwks'],
  ['kids', 'usedFrom'],
  ['kids', 'stateSince'],
  ['kids', 'rolledBack'],
  ['kids', 'resumed'],
];

export type InputMethod = keyof typeof INPUTS;
export type OptionsMethod = keyof typeof OPTIONS;

const IN_OPTIONS = { fields: CALL, place: 'in the second argument' };

export function inputOf(method: InputMethod): Argument {
  return { fields: INPUTS[method], other: IN_OPTIONS, results: RESULTS };
}

export function callOptionsOf(method: InputMethod): Argument {
  return { fields: CALL, other: { fields: INPUTS[method], place: 'in the first argument' } };
}

export function optionsOf(method: OptionsMethod): Argument {
  return { fields: OPTIONS[method], results: RESULTS };
}
