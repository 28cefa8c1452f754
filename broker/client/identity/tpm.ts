/** Produces TPM 2.0 evidence through tpm2-tools. */

import { X509Certificate } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { LastmileError, Retryable } from '../transport/errors.ts';
import { ToolError, type Tools, withTools } from './tpm2-tools.ts';

interface TpmOptions {
  /** Defaults to TPM2TOOLS_TCTI, then to the kernel's resource manager. */
  readonly tcti?: string | undefined;
  readonly env?: NodeJS.ProcessEnv | undefined;
}

/** The broker's response to `keys`. */
interface Activation {
  readonly credentialBlob: Uint8Array;
  readonly encryptedSecret: Uint8Array;
  readonly pcrs: readonly number[];
}

/** Holds nothing in the TPM, so it needs no closing and stays valid across a TPM reset. */
interface Tpm {
  /** The EK certificates and the AK, for `GetChallengeRequest.tpm_keys`. */
  readonly keys: Buffer;
  /** Activates the credential and quotes the PCRs. `signal` defaults to that of `openTpm`. */
  evidence(activation: Activation, binding: Buffer, signal?: AbortSignal): Promise<Buffer>;
}

/** Each EK's certificate index and customary persistent handle. The fixed order keeps the `ek` claim stable. */
const ENDORSEMENT_KEYS = [
  { algorithm: 'rsa', index: 0x1c0_0002, handle: 0x8101_0001, needsPolicy: true },
  { algorithm: 'ecc', index: 0x1c0_000a, handle: 0x8101_0002, needsPolicy: true },
  { algorithm: 'ecc384', index: 0x1c0_0016, handle: 0x8101_0016, needsPolicy: false },
] as const;
/** The NV indexes from 0x1c00100 to 0x1c001ff hold the EK certificate's issuers. */
const isChainIndex = (index: number) => index >> 8 === 0x1_c001;
/** A primary key: the TPM derives the same AK each time, so nothing is stored. */
const CREATE_AK =
  'createprimary -C e -g sha256 -G ecc256:ecdsa-sha256:null -c ak.ctx ' +
  '-a fixedtpm|fixedparent|sensitivedataorigin|userwithauth|noda|restricted|sign';
/** The magic number and version of a tpm2-tools credential file. */
const CREDENTIAL_HEADER = Buffer.from('badcc0de00000001', 'hex');
const ATTEMPTS = 3;

/** Reads the TPM's keys. @throws LastmileError EVIDENCE_UNAVAILABLE, retryable if transient */
export async function openTpm(options: TpmOptions, openSignal?: AbortSignal): Promise<Tpm> {
  const { ek, keys } = await attempt(options, openSignal, readKeys);
  return {
    keys: Buffer.from(JSON.stringify(keys)),
    evidence: (activation, binding, signal = openSignal) =>
      attempt(options, signal, async (tools) => {
        await tools.run(CREATE_AK);
        const secret = await activate(tools, ek, activation);
        const quoted = await quote(tools, activation.pcrs, binding);
        return Buffer.from(JSON.stringify({ ...keys, secret, ...quoted }));
      }),
  };
}

async function attempt<T>(
  { env = process.env, tcti = env['TPM2TOOLS_TCTI'] || 'device:/dev/tpmrm0' }: TpmOptions,
  signal: AbortSignal | undefined,
  work: (tools: Tools) => Promise<T>,
): Promise<T> {
  for (let count = 1; ; count++) {
    try {
      if (count > 1) await sleep(100 * count, undefined, { signal });
      return await withTools(tcti, env, signal, work);
    } catch (cause) {
      if (cause instanceof ToolError && count < ATTEMPTS) continue;
      const why = signal?.aborted ? 'it did not answer in time' : (cause as Error).message;
      const error = new LastmileError('EVIDENCE_UNAVAILABLE', `no evidence from the TPM at ${tcti}: ${why}`, {
        code: 'UNAUTHENTICATED',
        performed: 'no',
        cause,
      });
      throw signal?.aborted ? new Retryable(error) : error;
    }
  }
}

interface EndorsementKey {
  readonly algorithm: string;
  readonly needsPolicy: boolean;
  /** Set if the EK is persistent, which saves deriving it for each attestation. */
  readonly handle: number | undefined;
}

async function readKeys(tools: Tools): Promise<{ ek: EndorsementKey; keys: object }> {
  const list = async (kind: string) =>
    ((await tools.run(`getcap handles-${kind}`)).match(/0x[0-9a-f]+/gi) ?? []).map(Number);
  const readCertificates = async (indexes: readonly number[]) => {
    const parts: Buffer[] = [];
    for (const index of indexes) {
      await tools.run(`nvread ${hex(index)} -o nv`);
      parts.push(await tools.read('nv'));
    }
    return splitCertificates(Buffer.concat(parts));
  };
  const indexes = await list('nv-index');
  const ek = ENDORSEMENT_KEYS.find(({ index }) => indexes.includes(index));
  const [leaf] = await readCertificates(ek ? [ek.index] : []);
  if (ek === undefined || leaf === undefined)
    throw new Error(
      'it stores no RSA-2048, P-256 or P-384 EK certificate; ' +
        'fetch one with tpm2_getekcertificate and write it to NV index 0x1c00002 as DER',
    );
  const issuers = await readCertificates(indexes.filter(isChainIndex));
  let handle: number | undefined;
  if ((await list('persistent')).includes(ek.handle)) {
    // Another key may occupy the handle.
    await tools.run(`readpublic -c ${hex(ek.handle)} -f der -o ek.der`);
    const certified = new X509Certificate(leaf).publicKey.export({ type: 'spki', format: 'der' });
    if (certified.equals(await tools.read('ek.der'))) handle = ek.handle;
  }
  await tools.run(CREATE_AK);
  await tools.run('readpublic -c ak.ctx -o ak.pub');
  const ekCertificates = [leaf, ...issuers].map((der) => der.toString('base64'));
  const akPublic = (await tools.read('ak.pub')).toString('base64');
  return { ek: { ...ek, handle }, keys: { ekCertificates, akPublic } };
}

/** Splits concatenated DER certificates, and drops the padding with which vendors fill an NV index. */
function splitCertificates(bytes: Buffer): Buffer[] {
  if (bytes.length < 4 || bytes.readUInt16BE() !== 0x3082) return [];
  const length = 4 + bytes.readUInt16BE(2);
  return [bytes.subarray(0, length), ...splitCertificates(bytes.subarray(length))];
}

async function activate(tools: Tools, ek: EndorsementKey, activation: Activation): Promise<string> {
  const { credentialBlob, encryptedSecret } = activation;
  await tools.write('credential', Buffer.concat([CREDENTIAL_HEADER, credentialBlob, encryptedSecret]));
  if (ek.handle === undefined) await tools.run(`createek -G ${ek.algorithm} -c ek.ctx`);
  const command = `activatecredential -c ak.ctx -C ${ek.handle ? hex(ek.handle) : 'ek.ctx'} -i credential -o secret`;
  if (!ek.needsPolicy) await tools.run(command);
  else {
    try {
      await tools.run('startauthsession --policy-session -S session.ctx');
      await tools.run('policysecret -S session.ctx -c e');
      await tools.run(`${command} -P session:session.ctx`);
    } finally {
      await tools.release('flushcontext session.ctx');
    }
  }
  return (await tools.read('secret')).toString('base64');
}

/** tpm2_quote fails if a PCR changes between the quote and the reading of the values. */
async function quote(tools: Tools, requested: readonly number[], binding: Buffer): Promise<object> {
  // A selection cannot be empty.
  const pcrs = requested.length === 0 ? [0] : [...new Set(requested)].sort((a, b) => a - b);
  await tools.run(
    `quote -c ak.ctx -g sha256 -l sha256:${pcrs.join(',')} -q ${binding.toString('hex')} ` +
      '-m quote -s signature -o pcrs -F values',
  );
  const values = await tools.read('pcrs');
  if (values.length !== 32 * pcrs.length)
    throw new Error('it has no SHA-256 PCR bank; enable the bank in the firmware settings');
  return {
    quote: (await tools.read('quote')).toString('base64'),
    signature: (await tools.read('signature')).toString('base64'),
    pcrs: Object.fromEntries(pcrs.map((index, at) => [index, values.toString('hex', 32 * at, 32 * at + 32)])),
  };
}

function hex(handle: number): string {
  return `0x${handle.toString(16)}`;
}
