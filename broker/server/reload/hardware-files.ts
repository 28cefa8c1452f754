/** Reads the roots, intermediates and collateral of a hardware source. */

import { X509Certificate } from 'node:crypto';
import { configuredPathProblem, type FileCheckSettings } from '../../common/config/file-checks.ts';
import { readContent } from '../../common/fs/file-content.ts';
import { decodeText } from '../../common/text/decode.ts';
import { pemCertificates, unusedSuffix } from '../../common/text/pem.ts';
import type { HardwareSource } from '../../identity/hardware/source.ts';
import type { HardwareConfig } from '../config/hardware.ts';
import { MAX_FILE_BYTES } from './reloadable-file-set.ts';

/** A source must fit into one frame to the verifier. */
const MAX_SOURCE_BYTES = 2 << 20;

/** @throws Error if a file is unusable. It never returns empty `roots` instead, which would select the vendor's. */
export async function readHardwareSource(
  { files, ...settings }: HardwareConfig,
  checks: FileCheckSettings,
): Promise<HardwareSource> {
  const read = async (kind: 'roots' | 'collateral', path: string): Promise<string> => {
    const { bytes, problem } = await readContent(path, MAX_FILE_BYTES);
    if (bytes === undefined) throw new Error(problem);
    const objection = configuredPathProblem({ kind, path, key: '', yaml: [] }, checks);
    if (objection !== undefined) throw new Error(objection);
    return decodeText(bytes, path);
  };
  const certificates = async (path: string | undefined) =>
    path === undefined ? [] : parseCertificates(await read('roots', path), path);
  const source = {
    ...settings,
    roots: await certificates(files.roots),
    intermediates: await certificates(files.intermediates),
    collateral: await Promise.all(
      files.collateral.map(async (path) => checkCollateral(await read('collateral', path), path)),
    ),
  };
  if (Buffer.byteLength(JSON.stringify(source)) > MAX_SOURCE_BYTES)
    throw new Error('its files are larger than 2 MiB in total: split it into several sources');
  return source;
}

function parseCertificates(text: string, path: string): string[] {
  const { blocks, isCutOff, unused } = pemCertificates([text], 'serverAuth');
  if (isCutOff) throw new Error(`${path} ends in the middle of a certificate`);
  if (blocks.length === 0) throw new Error(`${path} has no PEM certificate${unusedSuffix(unused)}`);
  try {
    return blocks.map((block) => new X509Certificate(block).raw.toString('base64'));
  } catch (cause) {
    throw new Error(`${path} has a malformed certificate`, { cause });
  }
}

/** Detects a wrong or half-written file, and returns `text`. The verifier checks the signatures and dates. */
export function checkCollateral(text: string, path: string): string {
  try {
    const { tcb_info: tcbInfo, qe_identity: qeIdentity } = JSON.parse(text) as Record<string, unknown>;
    if (tcbInfo !== undefined && qeIdentity !== undefined) return text;
  } catch {
    // Reported below.
  }
  throw new Error(`${path} is not DCAP collateral: expected JSON with \`tcb_info\` and \`qe_identity\``);
}
