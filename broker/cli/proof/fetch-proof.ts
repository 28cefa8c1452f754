/** Fetches the proof of a signature from the broker whose audit log has the key use, and saves it. */

import { citedApproval } from '../../approvals/audit/used-approval.ts';
import { parseTlogProof } from '../../audit/tlog/tlog-proof.ts';
import { lastmile } from '../../base/command-hint.ts';
import type { LastmileClient, Signed } from '../../client/client.ts';
import type { LogPosition } from '../../client/inputs-and-results.ts';
import { LastmileError } from '../../client/transport/errors.ts';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';
import { formatApproval, formatUse, type LoggedEntry, type Proof } from '../../evidence/proof/proof-file.ts';
import type { GetReceiptResponse__Output } from '../../proto/gen/lastmile/v1/GetReceiptResponse.ts';
import { writeOutput } from '../input/files.ts';
import type { CliContext } from '../shared/context.ts';
import { printable, write } from '../shared/output.ts';

const FORMAT = 'lastmile-proof-v1';

/** An empty `origin` accepts the log of whichever broker answers. @throws LastmileError, CliError */
export async function fetchReceipt(
  client: LastmileClient,
  { origin, leafIndex }: LogPosition,
  withApproval: boolean,
): Promise<GetReceiptResponse__Output> {
  const message: object = await client.call('GetReceipt', { leafIndex, origin, withApproval });
  const response = message as GetReceiptResponse__Output;
  if (response.entry.length > 0) return response;
  throw new CliError(EXIT.failed, 'the broker returned no entry with the receipt');
}

export function isOtherLog(error: unknown): boolean {
  return error instanceof LastmileError && error.metadata['log_origin'] !== undefined;
}

/** @throws CliError if the broker left out the approval */
export function proofOf(response: GetReceiptResponse__Output): Proof {
  const { approvalRequest, votes, manifest } = response;
  const use = asText(response);
  if (approvalRequest) {
    const list = Buffer.from(manifest).toString();
    return {
      format: FORMAT,
      use,
      request: asText(approvalRequest),
      votes: votes.map(asText),
      manifest: list || undefined,
    };
  }
  if (citedApproval(JSON.parse(use.entry)) === undefined) {
    return { format: FORMAT, use, votes: [] };
  }
  throw new CliError(EXIT.failed, 'the broker returned no approval with the receipt');
}

function asText({ entry, receipt }: { readonly entry: Uint8Array; readonly receipt: string }): LoggedEntry {
  return { entry: Buffer.from(entry).toString(), receipt };
}

export async function writeProof(context: CliContext, file: string, proof: Proof): Promise<void> {
  await writeOutput(context, file, [formatUse(proof), formatApproval(proof)]);
}

/** Tells the signer now what a gate would tell the deployer later. */
export function warnIfUnapproved(context: CliContext, { use }: Proof): void {
  const cited = citedApproval(JSON.parse(use.entry));
  if (cited === undefined) context.warn?.('no gate accepts this proof: the rule required no votes');
  else if (cited.content === undefined) {
    context.warn?.('no gate accepts this proof: the votes name no content (`covers: rule`)');
  }
}

/**
 * Fetches the proof of a new signature. If the client has failed over since, the first broker's log is out of reach.
 * `signAgain` then repeats the request with its idempotency key, which needs no new votes, and replaces the signature.
 *
 * @param earlier another proof, whose approval is not fetched again if this signature cites the same
 */
export async function proofOfSignature(
  context: CliContext,
  client: LastmileClient,
  signed: Signed,
  signAgain: () => Promise<Signed>,
  earlier?: Proof,
): Promise<Proof> {
  let { log } = signed;
  try {
    return await fetchProof(client, log, earlier).catch(async (error: unknown) => {
      if (!isOtherLog(error)) throw error;
      ({ log } = await signAgain());
      return await fetchProof(client, log, earlier);
    });
  } catch (error) {
    const leaf = `${log.leafIndex}@${log.origin}`;
    const command = lastmile`receipt ${leaf} --proof FILE`;
    await write(context.stderr, `signed, but the proof is missing: get it with ${printable(command)}\n`);
    throw error;
  }
}

async function fetchProof(
  client: LastmileClient,
  log: LogPosition,
  earlier: Proof | undefined,
): Promise<Proof> {
  if (earlier !== undefined) {
    const use = asText(await fetchReceipt(client, log, false));
    if (citationOf(use) === citationOf(earlier.use)) return { ...earlier, use };
  }
  return proofOf(await fetchReceipt(client, log, true));
}

/** Names all that the broker would return with the use. Leaf indexes hold only within one log. */
function citationOf({ entry, receipt }: LoggedEntry): string {
  const { opened, votes, manifest } = citedApproval(JSON.parse(entry)) ?? {};
  const [origin] = parseTlogProof(receipt).checkpoint.split('\n', 1);
  return JSON.stringify([origin, opened, votes, manifest]);
}
