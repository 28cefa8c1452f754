/** Reads the roots, intermediates, EK list, CRLs and collateral of a hardware source. */

import { X509Certificate } from 'node:crypto';
import { decodePem } from '../../base/decode.ts';
import { withJsonMistake } from '../../base/pasted.ts';
import { messageOf } from '../../base/unknown.ts';
import { configuredPathProblem, type FileCheckSettings } from '../../common/config/file-checks.ts';
import type { ConfiguredPathKind } from '../../common/config/paths.ts';
import { readContent } from '../../common/fs/file-content.ts';
import { pemBlocks, pemCertificates, unusedSuffix } from '../../common/text/pem.ts';
import { invalidCollateralField } from '../../identity/hardware/collateral-fields.ts';
import { parseCrl } from '../../identity/hardware/crl.ts';
import type { HardwareSource } from '../../identity/hardware/source.ts';
import { parseWithOpenSsl } from '../../identity/x509/certificate.ts';
import type { HardwareConfig } from '../config/hardware.ts';
import { MAX_FILE_BYTES } from './reloadable-file-set.ts';

/** A source must fit into one frame to the verifier. */
const MAX_SOURCE_BYTES = 2 << 20;

/** @throws Error if a file is unusable. It never returns empty `roots` instead, which would select the vendor's. */
export async function readHardwareSource(
  { files, ...settings }: HardwareConfig,
  checks: FileCheckSettings,
): Promise<{ readonly source: HardwareSource; readonly skipped: readonly string[] }> {
  const skipped: string[] = [];
  const read = (kind: ConfiguredPathKind, path: string) => readSourceFile(kind, path, checks);
  const certificates = async (path: string | undefined) =>
    path === undefined ? [] : parseCertificates(await read('roots', path), path, skipped);
  const crl = async (path: string) => parseCrlFile(await readSourceBytes('collateral', path, checks), path);
  const source = {
    ...settings,
    roots: await certificates(files.roots),
    intermediates: await certificates(files.intermediates),
    collateral: await Promise.all(
      files.collateral.map(async (path) => checkCollateral(await read('collateral', path), path)),
    ),
    ...(files.crls && { crls: await Promise.all(files.crls.map(crl)) }),
    ...(files.eks && { eks: parseEkList(await read('ek-list', files.eks), files.eks) }),
  };
  if (Buffer.byteLength(JSON.stringify(source)) > MAX_SOURCE_BYTES)
    throw new Error('its files are larger than 2 MiB in total: split it into several sources');
  return { source, skipped };
}

/** @throws Error if the file is unreadable, or fails the checks for its kind */
export async function readSourceFile(
  kind: ConfiguredPathKind,
  path: string,
  checks: FileCheckSettings,
): Promise<string> {
  return decodePem(await readSourceBytes(kind, path, checks), path);
}

async function readSourceBytes(
  kind: ConfiguredPathKind,
  path: string,
  checks: FileCheckSettings,
): Promise<Uint8Array> {
  const { bytes, problem } = await readContent(path, MAX_FILE_BYTES);
  if (bytes === undefined) throw new Error(problem);
  const rejectionReason = configuredPathProblem({ kind, path, key: '', yaml: [] }, checks);
  if (rejectionReason !== undefined) throw new Error(rejectionReason);
  return bytes;
}

/** Adds a warning to `skipped` for each PEM block that is not used. */
function parseCertificates(text: string, path: string, skipped: string[]): string[] {
  const { blocks, isCutOff, unused } = pemCertificates([text], 'serverAuth');
  if (isCutOff) throw new Error(`${path} ends in the middle of a certificate`);
  if (blocks.length === 0) throw new Error(`${path} has no PEM certificate${unusedSuffix(unused)}`);
  skipped.push(...unused.map((why) => `${path}: ${why}`));
  return blocks.map((block, index) => {
    try {
      // The verifier refuses all of a source's evidence if it cannot read one of these.
      return parseWithOpenSsl(new X509Certificate(block).raw).raw.toString('base64');
    } catch (cause) {
      throw new Error(`${malformedCertificate(path, block, index)}: ${messageOf(cause)}`, { cause });
    }
  });
}

/** Names a PEM block that cannot be parsed, by its position and by the subject's common name if one is readable. */
export function malformedCertificate(path: string, block: string, index: number): string {
  const der = Buffer.from(block.replace(/-----.*?-----/g, ''), 'base64').toString('latin1');
  // The OID of commonName, then a tag, a length and the text. The issuer's name comes first.
  const subject = der.split('\x06\x03\x55\x04\x03')[2];
  const name = subject?.slice(2, 2 + subject.charCodeAt(1)).replace(/[^ -~]/g, '?');
  return `${path} has a malformed certificate, number ${index + 1}${name ? ` (CN=${name})` : ''}`;
}

/** Ignores what follows a fingerprint on its line, so the output of `sha256sum` is a valid list. */
export function parseEkList(text: string, path: string): string[] {
  return text.split('\n').flatMap((line, index) => {
    if (/^\s*(#|$)/.test(line)) return [];
    const ek = /^\s*([0-9a-f]{64})(\s|$)/i.exec(line)?.[1];
    if (ek === undefined)
      throw new Error(`${path}:${index + 1} does not start with an EK fingerprint of 64 hex digits`);
    return ek.toLowerCase();
  });
}

/** Detects a wrong or half-written file, and returns `text`. The verifier checks the signatures and dates. */
export function checkCollateral(text: string, path: string): string {
  let field: string | undefined;
  try {
    field = invalidCollateralField(JSON.parse(text));
  } catch (cause) {
    throw new Error(withJsonMistake(`${path} is not DCAP collateral: it is not valid JSON`, text), { cause });
  }
  if (field === undefined) return text;
  throw new Error(`${path} is not DCAP collateral: it has no valid \`${field}\``);
}

/** Returns the file's CRL as base64 DER. The verifier checks its signature and dates. */
export function parseCrlFile(bytes: Uint8Array, path: string): string {
  try {
    const [block, ...more] = bytes[0] === 0x30 ? [] : pemBlocks(decodePem(bytes, path), ['X509 CRL']);
    const der =
      block && 'body' in block && more.length === 0 ? Buffer.from(block.body!, 'base64') : Buffer.from(bytes);
    parseCrl(der);
    return der.toString('base64');
  } catch (cause) {
    throw new Error(`${path} must contain exactly one complete CRL, in DER or PEM`, { cause });
  }
}
