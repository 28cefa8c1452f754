/** Unpacks the fixtures that make.ts stores in this folder. */

import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { readdirSync } from 'node:fs';
import { mkdtemp, readFile, writeFile } from 'node:fs/promises';
import { request } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { json } from 'node:stream/consumers';
import { findSoftHsm2 } from '../../../broker/server/dev/module-path.ts';
import { AGENT, startAgent } from '../../fakes/agent/agent.ts';
import type { AcceptanceRecord } from './acceptances.ts';
import type { NetworksAndPins } from './networks-and-pins.ts';
import type { SealedField } from './pools-and-members.ts';
import type { QuorumRecord } from './renewals-and-quorums.ts';
import type { RecordedRequest } from './retries.ts';
import type { Utf16Policies } from './utf16.ts';

/** The commits with a full set of fixtures. bb7a259 predates the first release and has only an instance. */
export const RELEASES = readdirSync(import.meta.dirname).flatMap(
  (file) => /^\w+(?=-cluster\.tar\.gz$)/.exec(file) ?? [],
);

const without = (releases: readonly string[], ...older: readonly string[]): string[] =>
  releases.filter((commit) => !older.includes(commit));

// Each list has the releases whose fixtures hold the data of one more file.

/** ci-job.ts and custodians.ts, from 0.3.0 on. */
export const WITH_JOBS = without(RELEASES, '11ca0926', '143a45c1');
/** retries.ts and logins.ts, from 0.4.0 on. */
export const WITH_RETRIES = without(WITH_JOBS, 'b3b1e193');
/** pools-and-members.ts, from 0.5.0 on. */
export const WITH_POOLS = without(WITH_RETRIES, '94853043');
/** renewals-and-quorums.ts, from 0.6.0 on. */
export const WITH_QUORUMS = without(WITH_POOLS, 'dfc593d1');
/** acceptances.ts, from 0.7.0 on. */
export const WITH_ACCEPTANCES = without(WITH_QUORUMS, '272d8b9d');
/** dossiers-and-claims.ts, from 0.8.0 on. */
export const WITH_DOSSIERS = without(WITH_ACCEPTANCES, 'd82c93cc');
/** networks-and-pins.ts and utf16.ts, from 0.9.0 on. */
export const WITH_NETWORKS = without(WITH_DOSSIERS, 'ba7a6240');

/** The downtime that the standalone broker had not accepted, at least. */
export const DOWNTIME_MS = 2 * 86_400_000;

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

/** The ids of two canary findings. The keys rotating/running and rotating/paused wait to activate version 2. */
export interface WorkUnderWay {
  readonly openFinding: string;
  readonly acknowledgedFinding: string;
}

/** The results of the requests of ci-job.ts. */
export interface JobRecord {
  /** An approval that is bound to the run, with one of its two uses left. */
  readonly bound: UsedApproval;
  /** An approval of a checksum list. a.tar is signed, and b.tar is not. */
  readonly list: UsedApproval;
  /** Of `message`, by job/data, with `ENCRYPTION_CONTEXT`. */
  readonly ciphertext: string;
  /** An escrow of `message`, with two of its three attempts left. */
  readonly escrow: string;
}

export interface UsedApproval {
  readonly id: string;
  /** The audit entry of its first use. */
  readonly leaf: number;
}

export interface ReleaseRecord extends InstanceRecord {
  /** Absent before release 0.9.0. */
  readonly utf16Policies?: Utf16Policies;
  /** Absent before release 0.9.0. */
  readonly networksAndPins?: NetworksAndPins;
  /** Absent before release 0.7.0. */
  readonly since070?: AcceptanceRecord;
  /** Absent before release 0.6.0. */
  readonly since060?: QuorumRecord;
  /** Absent before release 0.5.0. */
  readonly fields?: readonly SealedField[];
  /** Two of the pool's three keys. Absent before release 0.5.0. */
  readonly pool?: { readonly claimed: string; readonly released: string };
  /** The time of the cut-off of `REDEPLOYED`, in RFC 3339. Absent before release 0.5.0. */
  readonly cutOffAt?: string;
  /** The `cluster` settings of the member that has never run. Only in clusters, from release 0.5.0 on. */
  readonly joiner?: Record<string, unknown>;
  /** Absent before release 0.4.0. */
  readonly retries?: readonly RecordedRequest[];
  /** The SHA-256 of the frozen key `pki/leaked.key`, and the audit entry of its one use. Absent before release 0.4.0. */
  readonly leaked?: { readonly credentialKey: string; readonly leaf: number };
  /** Absent before release 0.3.0. */
  readonly job?: JobRecord;
  /** Absent in release 0.1.0. */
  readonly underWay?: WorkUnderWay;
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

/** Sends one Transit request for payments/data to an agent that runs with the fixture's `agent.yaml`. */
export async function transit(
  parent: string,
  operation: string,
  body: object,
  program: string = AGENT,
): Promise<Record<string, string>> {
  const agent = await startAgent(
    ['transit', '--config', join(parent, 'agent.yaml')],
    [process.execPath, program],
  );
  try {
    const options = {
      socketPath: agent.socket,
      method: 'POST',
      path: `/v1/transit/${operation}/payments/data`,
    };
    const [response] = await once(request(options).end(JSON.stringify(body)), 'response');
    const { data, errors } = (await json(response)) as { data: Record<string, string>; errors?: string[] };
    if (errors !== undefined) throw new Error(errors.join('\n'));
    return data;
  } finally {
    await agent.stop();
  }
}
