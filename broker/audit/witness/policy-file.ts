/** Reads the witness policy that tells a broker where to get its checkpoints cosigned. */

import { hash } from 'node:crypto';
import { statSync } from 'node:fs';
import { decodeText } from '../../base/decode.ts';
import { readBytesSync } from '../../common/text/read-file.ts';
import { MAX_WITNESS_POLICY_BYTES, parseWitnessPolicy, type WitnessPolicy } from '../tlog/witness/policy.ts';

export interface WitnessPolicyFile extends WitnessPolicy {
  readonly path: string;
  /** Hex. */
  readonly sha256: string;
}

/** Keeps the list of all witnesses small enough for one `log.witnesses` entry. */
const MAX_NAME_BYTES = 128;

/** @throws Error whose message omits the path */
export function readWitnessPolicyFile(path: string): WitnessPolicyFile {
  const stats = statSync(path);
  if (!stats.isFile() || stats.size > MAX_WITNESS_POLICY_BYTES)
    throw new Error('it is not a file of at most 64 KiB');
  const bytes = readBytesSync(path, MAX_WITNESS_POLICY_BYTES);
  const policy = parseWitnessPolicy(decodeText(bytes, 'it'));
  for (const { name, url } of policy.witnesses) {
    if (Buffer.byteLength(name) > MAX_NAME_BYTES)
      throw new Error(`the name of a witness must be at most ${MAX_NAME_BYTES} bytes`);
    if (url === undefined || !isSubmissionPrefix(url))
      throw new Error(
        `the witness ${name} needs an https:// URL (http:// on a loopback address) without user, query or fragment`,
      );
  }
  if (policy.quorum === undefined) throw new Error('with `quorum none` nothing is ever witnessed');
  return { ...policy, path, sha256: hash('sha256', bytes) };
}

/** Requires TLS or loopback, because a witness's rejection is unsigned and can halt the broker. */
function isSubmissionPrefix(text: string): boolean {
  const url = URL.parse(text);
  if (url === null || url.href !== url.origin + url.pathname) return false;
  return (
    url.protocol === 'https:' || (url.protocol === 'http:' && /^(127(\.\d+){3}|\[::1\])$/.test(url.hostname))
  );
}
