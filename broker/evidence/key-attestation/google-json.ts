/** Reads Cloud KMS's KeyOperationAttestation as JSON, alone or in the `attestation` field of a key version. */

import { decodeText, InputFileError } from '../../base/decode.ts';
import { withJsonMistake } from '../../base/pasted.ts';
import { isRecord } from '../../base/unknown.ts';
import { MalformedError } from './der-values.ts';
import { unusable } from './refusals.ts';

interface GoogleAttestation {
  /** The Marvell attestation, still compressed. Undefined if the JSON has only the chains. */
  readonly content: Buffer | undefined;
  /** The PEM certificates of all chains. */
  readonly chains: Buffer;
}

/** The JSON of protocol buffers may give an enum's number, and either alphabet of base64. */
const VERSION_1: readonly unknown[] = ['CAVIUM_V1_COMPRESSED', 3];
const BASE64 = /^[\w+/=\s-]+$/;
const PEM_IN_JSON = '-----BEGIN CERTIFICATE-----\\n';
const OWN_WORDS = /"(?:certChains|cert_chains|CAVIUM_V\d_COMPRESSED)"/;

/** Returns undefined for a file of another kind. @throws CliError, MalformedError */
export function googleAttestation(name: string, bytes: Buffer): GoogleAttestation | undefined {
  const text = textOf(bytes);
  if (!OWN_WORDS.test(text)) return undefined;
  if (!/^\s*[{[]/.test(text)) {
    if (text.includes(PEM_IN_JSON)) throw new MalformedError('it has text before its JSON');
    return undefined;
  }
  const attestation = attestationIn(name, text);
  if (VERSION_1.includes(attestation['format'])) {
    throw unusable(
      name,
      'has the format CAVIUM_V1_COMPRESSED, and only CAVIUM_V2_COMPRESSED is supported',
      'rotate the key, and give the attestation of the new version',
    );
  }
  const content = contentOf(name, attestation['content']);
  const chains = chainsOf(name, attestation['certChains'] ?? attestation['cert_chains'] ?? {});
  return { content, chains };
}

function textOf(bytes: Buffer): string {
  try {
    return decodeText(bytes, 'it');
  } catch (error) {
    if (error instanceof InputFileError) return '';
    throw error;
  }
}

function attestationIn(name: string, text: string): Readonly<Record<string, unknown>> {
  let json: unknown;
  try {
    json = JSON.parse(text);
  } catch {
    // The parser's message would quote the file.
    throw unusable(name, withJsonMistake('cannot be read: its JSON is cut off or damaged', text));
  }
  if (!isRecord(json) || Array.isArray(json)) {
    throw unusable(name, 'is a JSON list', 'give the JSON of each key version in its own file');
  }
  return isRecord(json['attestation']) ? json['attestation'] : json;
}

function contentOf(name: string, content: unknown): Buffer | undefined {
  if (content === undefined || content === null || content === '') return undefined;
  if (typeof content === 'string' && BASE64.test(content)) return Buffer.from(content, 'base64');
  throw unusable(name, 'cannot be read: its `content` is not base64');
}

function chainsOf(name: string, chains: unknown): Buffer {
  const certificates = isRecord(chains) ? Object.values(chains).flat() : [chains];
  if (certificates.every(isPem)) return Buffer.from(certificates.join('\n'));
  throw unusable(name, 'cannot be read: its `certChains` are not lists of PEM certificates');
}

function isPem(value: unknown): boolean {
  return typeof value === 'string' && value.includes('-----BEGIN CERTIFICATE-----');
}
