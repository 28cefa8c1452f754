/** Finds and derives a TPM's endorsement keys (TCG EK Credential Profile). */

import { X509Certificate } from 'node:crypto';
import { decodePem } from '../../base/decode.ts';
import { readBytes } from '../../common/text/read-file.ts';
import { isPemText, shownPath } from '../../common/text/secret-path.ts';
import type { Tools } from './tpm2-tools.ts';

/**
 * Each EK's certificate index and customary persistent handle. The fixed order keeps the `ek` claim stable.
 * An EK of the low range needs a policy session, and the two indexes after its certificate may hold a nonce and a template.
 */
const TYPES = [
  { algorithm: 'rsa', size: 2048, index: 0x1c0_0002, handle: 0x8101_0001, isLowRange: true },
  { algorithm: 'ecc', size: 'prime256v1', index: 0x1c0_000a, handle: 0x8101_0002, isLowRange: true },
  { algorithm: 'ecc384', size: 'secp384r1', index: 0x1c0_0016, handle: 0x8101_0016, isLowRange: false },
  { algorithm: 'rsa3072', size: 3072, index: 0x1c0_001c, handle: 0x8101_001c, isLowRange: false },
] as const;
type EkType = (typeof TYPES)[number];
/** The NV indexes from 0x1c00100 to 0x1c001ff hold the EK certificate's issuers. */
const isChainIndex = (index: number) => index >> 8 === 0x1_c001;
/** The attributes and the policy of the default templates L-1 and L-2. */
const DEFAULT_ATTRIBUTES = 0x3_00b2;
const DEFAULT_POLICY = Buffer.from('837197674484b3f81a90cc8d46a5d724fd52d76e06520b64f2a1da1b331469aa', 'hex');

export interface EndorsementKey {
  /** The same for each attestation. */
  readonly id: string;
  readonly needsPolicy: boolean;
  /** DER, leaf first. Empty if the EK has no certificate. */
  readonly certificates: readonly Buffer[];
  /** Returns the argument that names the key in later commands, and its SubjectPublicKeyInfo. */
  load(tools: Tools): Promise<{ context: string; spki: Buffer }>;
}

/** Lists the EKs with a certificate, then every EK that the TPM may have without one. Derives none of them. */
export async function listEndorsementKeys(tools: Tools, certificateFile?: string): Promise<EndorsementKey[]> {
  const list = async (kind: string) =>
    ((await tools.run(`getcap handles-${kind}`)).match(/0x[0-9a-f]+/gi) ?? []).map(Number);
  const [indexes, handles] = [await list('nv-index'), await list('persistent')];
  const hasTemplate = ({ index }: EkType) => indexes.includes(index + 1) || indexes.includes(index + 2);
  const key = (origin: string, type: EkType, certificates: readonly Buffer[] = []): EndorsementKey => ({
    id: `${origin} ${type.algorithm}`,
    needsPolicy: type.isLowRange,
    certificates,
    async load(tools) {
      const isPersistent = origin !== 'derived' && handles.includes(type.handle);
      // A persistent EK saves deriving it, but another key may occupy the handle.
      const ways = [
        ...(isPersistent ? ['persistent'] : []),
        'stored',
        ...(hasTemplate(type) ? ['default'] : []),
      ];
      for (const way of ways) {
        const context = way === 'persistent' ? hex(type.handle) : 'ek.ctx';
        try {
          if (way !== 'persistent') await derive(tools, type, way === 'stored' ? indexes : []);
        } catch (error) {
          // A certificate can be for the default template, beside a stale or unreadable stored one.
          if (way === 'stored' && certificates.length > 0 && hasTemplate(type)) continue;
          throw error;
        }
        await tools.run(`readpublic -c ${context} -f der -o ek.der`);
        const spki = await tools.read('ek.der');
        if (certificates[0]?.includes(spki.subarray(-64)) !== false) return { context, spki };
      }
      throw new Error(`the certificate in ${origin} is not for this TPM's EK`);
    },
  });

  const certified: EndorsementKey[] = [];
  const issuers = splitCertificates(await readNv(tools, indexes.filter(isChainIndex)));
  if (certificateFile !== undefined) {
    const { type, chain } = await readCertificateFile(certificateFile);
    certified.push(key(certificateFile, type, chain.length > 1 ? chain : [...chain, ...issuers]));
  }
  for (const type of TYPES.filter(({ index }) => indexes.includes(index))) {
    const stored = await readNv(tools, [type.index]).catch((error: unknown) => {
      // An unreadable index must not stop an earlier EK from being used.
      if (certified.length === 0) throw error;
      return Buffer.alloc(0);
    });
    const [leaf] = splitCertificates(stored);
    if (leaf !== undefined) certified.push(key(`NV index ${hex(type.index)}`, type, [leaf, ...issuers]));
  }
  // P-256 comes first, because a TPM derives it much faster than RSA.
  const uncertified = [TYPES[1], ...TYPES.toSpliced(1, 1)].flatMap((type) => [
    ...(handles.includes(type.handle) ? [key('persistent', type)] : []),
    key('derived', type),
  ]);
  return [...certified, ...uncertified];
}

/** Creates `ek.ctx`. `tpm2_createek --template` 5.4 fails without a nonce, and derives a different key each time with one. */
async function derive(
  tools: Tools,
  { algorithm, index, isLowRange }: EkType,
  indexes: readonly number[],
): Promise<unknown> {
  const stored = (at: number) => readNv(tools, isLowRange && indexes.includes(at) ? [at] : []);
  const [nonce, template] = [await stored(index + 1), await stored(index + 2)];
  const common = `-c ek.ctx -P ${tools.endorsementAuth}`;
  if (nonce.length + template.length === 0) return await tools.run(`createek -G ${algorithm} ${common}`);

  const isRsa = algorithm === 'rsa';
  let [attributes, policy]: [number, Buffer] = [DEFAULT_ATTRIBUTES, DEFAULT_POLICY];
  let unique: Buffer[] = [];
  if (template.length > 0) {
    // A TPMT_PUBLIC: type, name algorithm, attributes, policy, parameters, unique.
    const sized = (at: number) => template.subarray(at + 2, at + 2 + template.readUInt16BE(at));
    [attributes, policy] = [template.readUInt32BE(4), sized(8)];
    const at = 10 + policy.length + (isRsa ? 14 : 12);
    unique = isRsa ? [sized(at)] : [sized(at), sized(at + 2 + sized(at).length)];
  }
  if (nonce.length > 0)
    unique = isRsa ? [Buffer.concat([nonce], 256)] : [Buffer.concat([nonce], 32), Buffer.alloc(32)];
  // tpm2-tools reads the C structure TPMU_PUBLIC_ID: lengths in host byte order, and buffers of a fixed size.
  const fields = unique.map((part) =>
    Buffer.concat([Buffer.from(Uint16Array.of(part.length).buffer), part], isRsa ? 258 : 130),
  );
  await tools.write('unique', Buffer.concat(fields));
  await tools.write('policy', policy);
  return await tools.run(
    `createprimary -C e -g sha256 -G ${isRsa ? 'rsa2048' : 'ecc256'}:null:aes128cfb -a ${hex(attributes)} -L policy -u unique ${common}`,
  );
}

/** Concatenates the contents. An index that was defined but never written is empty. */
async function readNv(tools: Tools, indexes: readonly number[]): Promise<Buffer> {
  const parts: Buffer[] = [];
  for (const index of indexes) {
    try {
      await tools.run(`nvread ${hex(index)} -o nv`);
      parts.push(await tools.read('nv'));
    } catch (error) {
      if (!/before being initialized/.test((error as Error).message)) throw error;
    }
  }
  return Buffer.concat(parts);
}

async function readCertificateFile(path: string): Promise<{ type: EkType; chain: Buffer[] }> {
  const bytes = isPemText(path) ? Buffer.from(path) : await readBytes(path);
  const isDer = bytes[0] === 0x30 && !bytes.includes('-----BEGIN ');
  const text = isDer ? '' : decodePem(bytes, shownPath(path));
  const blocks = text.match(/(?<=-----BEGIN CERTIFICATE-----)[^-]+/g);
  const chain = blocks?.map((block): Buffer => Buffer.from(block, 'base64')) ?? splitCertificates(bytes);
  let cause: unknown;
  try {
    const { namedCurve, modulusLength } =
      new X509Certificate(chain[0] ?? bytes).publicKey.asymmetricKeyDetails ?? {};
    const type = TYPES.find(({ size }) => size === (namedCurve ?? modulusLength));
    if (type !== undefined) return { type, chain };
  } catch (error) {
    cause = error;
  }
  throw new Error(
    `${shownPath(path)} has no PEM or DER certificate for an RSA-2048, RSA-3072, P-256 or P-384 key`,
    {
      cause,
    },
  );
}

/** Splits concatenated DER certificates, and drops the padding with which vendors fill an NV index. */
function splitCertificates(bytes: Buffer): Buffer[] {
  if (bytes.length < 4 || bytes.readUInt16BE() !== 0x3082) return [];
  const length = 4 + bytes.readUInt16BE(2);
  return [bytes.subarray(0, length), ...splitCertificates(bytes.subarray(length))];
}

function hex(value: number): string {
  return `0x${value.toString(16)}`;
}
