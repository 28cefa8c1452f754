/** Unpacks the fixtures that make.ts stores in this folder. */

import { execFileSync } from 'node:child_process';
import { readdirSync } from 'node:fs';
import { mkdtemp, readFile, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { findSoftHsm2 } from '../../../broker/server/dev/module-path.ts';

/** The commits with a full set of fixtures. bb7a259 predates the first release and has only an instance. */
export const RELEASES = readdirSync(import.meta.dirname).flatMap(
  (file) => /^\w+(?=-cluster\.tar\.gz$)/.exec(file) ?? [],
);

/** Backdated signatures by payments/jwt over `order 0`, `order 1`, …. Those among the first 256 entries are archived. */
export const BACKDATED_SIGNATURES = 260;

/** One byte more than the broker encrypts directly, so `lastmile encrypt` writes an envelope with two frames. */
export const ENVELOPE_PLAINTEXT = 'x'.repeat(65_537);

/** The results of the requests that make.ts sent, from `made.json`. Bytes are in base64. */
export interface InstanceRecord {
  readonly commit: string;
  readonly message: string;
  /** By payments/jwt, ES256, over `message`. */
  readonly signature: string;
  /** Of `message`, by payments/data. */
  readonly ciphertext: string;
  /** Over `message`, by payments/webhook. */
  readonly mac: string;
  /** The id of an approval request without votes. */
  readonly pending: string;
  /** The hash of the policy before the active one. */
  readonly policyBefore: string;
  /** A checkpoint that covers these requests, and the key that signed it. */
  readonly checkpoint: string;
  readonly verifierKey: string;
  /** A lower bound for the size of the audit log. */
  readonly entries: number;
}

export interface ReleaseRecord extends InstanceRecord {
  /** The id of the approval that alice gave, and the audit entry of the signature that used it. */
  readonly usedApproval: string;
  readonly approvedLeaf: number;
  /** The period of these requests, in RFC 3339. */
  readonly from: string;
  readonly to: string;
}

export interface StoredInstance<Made = ReleaseRecord> {
  /** Contains `directory` and the fixture's other files. The caller removes it. */
  readonly parent: string;
  readonly directory: string;
  readonly made: Made;
}

/** Unpacks `NAME.tar.gz` into a temporary directory and configures this machine's SoftHSM2 module. */
export async function unpackInstance<Made = ReleaseRecord>(name: string): Promise<StoredInstance<Made>> {
  const parent = await mkdtemp(join(tmpdir(), 'lastmile-old-'));
  execFileSync('tar', ['-C', parent, '-xzf', join(import.meta.dirname, `${name}.tar.gz`)]);
  const directory = join(parent, 'instance');
  const config = join(directory, 'lastmile.yaml');
  const text = await readFile(config, 'utf8');
  await writeFile(config, text.replaceAll(/module: ".*"/g, `module: ${JSON.stringify(findSoftHsm2())}`));
  return {
    parent,
    directory,
    made: JSON.parse(await readFile(join(directory, 'made.json'), 'utf8')) as Made,
  };
}
