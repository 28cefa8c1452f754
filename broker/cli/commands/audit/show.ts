/** Implements `lastmile audit show`, which verifies one entry. */

import { hash as digest } from 'node:crypto';
import type { Command } from 'commander';
import { MAX_POLICY_BYTES } from '../../../../policy/load/load.ts';
import { describeDigest } from '../../../audit/entry/digests.ts';
import type { DigestedContent } from '../../../audit/entry/entry.ts';
import { parseTreeHead } from '../../../audit/tlog/checkpoint.ts';
import { leafHash } from '../../../audit/tlog/hash.ts';
import { parseNote } from '../../../audit/tlog/note.ts';
import { parseTlogProof } from '../../../audit/tlog/tlog-proof.ts';
import { describeQuorumResult, type QuorumResult } from '../../../audit/tlog/witness/quorum.ts';
import { lastmile } from '../../../base/command-hint.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import { emergencyText } from '../../../evidence/query/emergency.ts';
import type { Entry } from '../../../evidence/query/entry-outcome.ts';
import { checkReceipt, checkReceiptWitnesses } from '../../../evidence/shared/check-receipt.ts';
import type { LoggedEntry__Output } from '../../../proto/gen/lastmile/v1/LoggedEntry.ts';
import { count } from '../../input/arguments.ts';
import { readFileBytes, writeOutput } from '../../input/files.ts';
import { reportedVerifierKeys, verifierKeyOptions } from '../../input/verifier-key.ts';
import { readTrustOptions, WITNESS_POLICY } from '../../input/witness-policy.ts';
import { CONTROL } from '../../runner/connections.ts';
import { commandsOf } from '../../runner/runner.ts';
import type { CliContext } from '../../shared/context.ts';
import { fields, json, printable } from '../../shared/output.ts';
import {
  contentIfAvailable,
  fetchStoredPolicy,
  formatApprovalCheck,
  requireValidApproval,
  verifyEntryApproval,
} from './approvals/audit-approvals.ts';
import { withReceipt } from './storage/external-entry.ts';

interface ProvenEntry {
  readonly entry: Entry;
  readonly receipt: string;
  readonly treeSize: number;
  readonly witnessing: QuorumResult | undefined;
}

function parseEntry(logged: LoggedEntry__Output): Entry {
  try {
    return JSON.parse(Buffer.from(logged.entry).toString('utf8')) as Entry;
  } catch (cause) {
    throw new CliError(EXIT.unverified, `entry ${logged.leafIndex} is not JSON`, { cause });
  }
}

export function addAuditShow(audit: Command, context: CliContext): void {
  commandsOf(audit, context)('show', {
    summary: 'show and verify one entry',
    description:
      'Show one entry after verifying its inclusion in the signed checkpoint. If it used an approval, also verify that enrolled approvers signed a request for exactly this operation. Exit code 4 if a check fails, 5 if a check cannot be run.',
    arguments: { '<leaf>': { help: 'leaf index of the entry', parse: count } },
    options: {
      '--entry <file>': 'file with the exact entry, to prove an entry that the broker has pruned',
      '--receipt <file>': 'write the receipt (c2sp.org/tlog-proof@v1) to this file',
      ...verifierKeyOptions(
        'trusted verifier key of the log, or @FILE; default: the key that the broker reports',
      ),
      ...WITNESS_POLICY,
      '--policy <file>':
        'the policy that the entry names, to verify approvals if you may not read it from the broker',
    },
    examples: ['lastmile audit show 17 --receipt 17.tlog-proof'],
    connection: CONTROL,
    async prepare({ flags }) {
      const { verifierKeys: given, witnessPolicy } = await readTrustOptions(context, flags);
      const policy =
        flags.policy === undefined ? undefined : await readFileBytes(context, flags.policy, MAX_POLICY_BYTES);
      return { given, witnessPolicy, policy };
    },
    async run(client, { args: { leaf: leafIndex }, flags, prepared: { given, witnessPolicy, policy } }) {
      const verifierKeys = given ?? reportedVerifierKeys(await client.audit('GetCheckpoint', {}));
      const read = async (leaf: number): Promise<ProvenEntry> => {
        const { entry: logged, receipt } =
          flags.entry !== undefined && leaf === leafIndex
            ? await withReceipt(context, client, flags.entry, leaf)
            : await client.audit('GetEntry', { leafIndex: leaf });
        if (!logged) throw new CliError(EXIT.failed, `the log has no entry ${leaf}`);
        const treeSize = checkReceipt(receipt, leafHash(logged.entry), leaf, verifierKeys);
        return {
          entry: parseEntry(logged),
          receipt,
          treeSize,
          witnessing: checkReceiptWitnesses(receipt, witnessPolicy),
        };
      };
      const proven = await read(leafIndex);
      const approval = await verifyEntryApproval(
        { leafIndex, entry: proven.entry },
        {
          origin: originOf(proven.receipt),
          entry: async (leaf) => ({ leafIndex: leaf, entry: (await read(leaf)).entry }),
          policy: async (hash) =>
            policy === undefined ? await fetchStoredPolicy(client, hash) : givenPolicy(policy, hash),
          evidence: (digest) => contentIfAvailable(client.audit('GetEvidence', { digest })),
        },
      );
      if (flags.receipt !== undefined) {
        await writeOutput(context, flags.receipt, [Buffer.from(proven.receipt)]);
      }
      return { leafIndex, ...proven, approval, approvals: approval?.votes ?? [] };
    },
    text({ entry, treeSize, approval, witnessing }, { prepared: { given } }) {
      const trusted = given === undefined ? ', verified with the key that the broker reports' : '';
      const cosigned = witnessing === undefined ? '' : `${printable(describeQuorumResult(witnessing))}\n`;
      const digests = fields(
        ['input', 'output'].map((side) => [
          `${side} SHA-256`,
          describeDigest(entry[side] as DigestedContent | undefined),
        ]),
      );
      const emergency = fields([['emergency', emergencyText(entry)]]);
      return `${json(entry)}${digests}${emergency}${approval === undefined ? '' : formatApprovalCheck(approval)}included in the signed checkpoint of ${treeSize} entries${trusted}\n${cosigned}`;
    },
    verdict({ approval }) {
      if (approval !== undefined) requireValidApproval(approval);
    },
  });
}

/** @throws CliError with exit code 2: a wrong or re-encoded file is no evidence against the entry */
function givenPolicy(bytes: Uint8Array, wanted: string): Uint8Array {
  const found = `sha256:${digest('sha256', bytes)}`;
  if (found === wanted) return bytes;
  throw new CliError(EXIT.usage, `--policy has the hash ${found}, but the entry names ${wanted}`, {
    advice: `give the exact bytes, which ${lastmile`policy show --hash ${wanted} --out FILE`} writes`,
  });
}

/** The receipt must already be verified. */
function originOf(receipt: string): string {
  return parseTreeHead(parseNote(parseTlogProof(receipt).checkpoint).text).origin;
}
