/** Implements `lastmile policy explain --entry`, which explains a request from the audit log. */

import { InvalidArgumentError } from 'commander';
import type { Attested } from '../../../../policy/names/attested.ts';
import type { ExplainedRequest } from '../../../../policy/replay/explain.ts';
import { decodeInputs } from '../../../../policy/replay/replay-inputs.ts';
import type { EntryDraft } from '../../../audit/entry/entry.ts';
import { lastmile } from '../../../base/command-hint.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import { emergencyText } from '../../../evidence/query/emergency.ts';
import type { ExplainPolicyResponse__Output } from '../../../proto/gen/lastmile/v1/ExplainPolicyResponse.ts';
import { type Cluster, withCluster } from '../../investigation/query/cluster.ts';
import type { ConnectionFlags } from '../../shared/connection.ts';
import type { CliContext } from '../../shared/context.ts';
import { fields } from '../../shared/output.ts';

interface EntryReference {
  /** For a counted request, the entry of the first similar denial, if there is one. */
  readonly leaf: number | undefined;
  readonly origin: string | undefined;
  readonly isCounted: boolean;
}

interface LoggedRequest {
  readonly leaf: number;
  readonly origin: string;
  readonly isCounted: boolean;
  readonly entry: EntryDraft & { time: string };
}

export interface Explanation {
  readonly explained: ExplainedRequest;
  readonly logged?: LoggedRequest;
  /** Says what the audit log lacks. It is thrown once the explanation is printed. */
  readonly incomplete?: CliError;
}

export function entryReference(text: string): EntryReference {
  const [whole, own, first, origin] = /^(?:#?(\d{1,15})|counted(?::(\d{1,15}))?)(?:@(.+))?$/.exec(text) ?? [];
  if (whole === undefined)
    throw new InvalidArgumentError(
      'Give an entry number, NUMBER@ORIGIN, or the value that a denial printed.',
    );
  const leaf = own ?? first;
  return { leaf: leaf === undefined ? undefined : Number(leaf), origin, isCounted: own === undefined };
}

export async function explainEntry(
  context: CliContext,
  flags: ConnectionFlags,
  { leaf, origin, isCounted }: EntryReference,
): Promise<Explanation> {
  if (leaf === undefined) throw onlyCounted(undefined);
  const page = await withCluster(context, flags, (cluster) => readEntry(cluster, leaf, origin));
  const entry: LoggedRequest['entry'] = JSON.parse(String(page.entries[0]!.entry));
  if (entry.kind === 'refusals') throw onlyCounted(entry.detail?.['first']);
  if (entry.kind !== 'key-use')
    throw new CliError(
      EXIT.failed,
      `entry ${leaf} is not a request to use a key: it records ${entry.operation}`,
    );
  if (!page.explanation) {
    throw new CliError(EXIT.failed, `${page.origin} returned no explanation of entry ${leaf}`);
  }
  const found = {
    explained: explainedOf(page.explanation),
    logged: { leaf, origin: page.origin, isCounted, entry },
  };
  if (isCounted) return { ...found, incomplete: onlyCounted(leaf) };
  const { gap } = page.explanation;
  if (!gap) return found;
  return { ...found, incomplete: new CliError(EXIT.incomplete, `the explanation is incomplete: ${gap}`) };
}

export function explainedOf(response: ExplainPolicyResponse__Output): ExplainedRequest {
  const { decision, rule, considered, policyHash, refusals } = response;
  return {
    effect: decision === 'allow' || decision === 'pending' ? decision : 'deny',
    rule,
    policyHash,
    refusals,
    considered: considered.map(({ _forSubject, ...c }) => ({
      ...c,
      effect: c.effect === 'deny' ? 'deny' : 'allow',
    })),
  };
}

async function readEntry({ brokers, missing }: Cluster, leaf: number, origin: string | undefined) {
  if (origin === undefined && brokers.length + missing.length > 1)
    throw new CliError(EXIT.usage, `each broker has its own entry ${leaf}`, {
      advice: `name its log, as in --entry ${leaf}@${brokers[0]!.origin}`,
    });
  const { client } = brokers.find((one) => one.origin === origin) ?? brokers[0]!;
  const page = await client.audit('Query', { fromLeaf: leaf, before: leaf + 1, explain: true });
  if (origin !== undefined && page.origin !== origin)
    throw new CliError(EXIT.incomplete, [`the log ${origin} was not read`, ...missing].join('; '), {
      advice:
        "add its broker to the client profile's `controls`, or select it with --control; if a restore replaced that log, repeat the request",
    });
  if (leaf < page.prunedBefore) throw new CliError(EXIT.incomplete, `entry ${leaf} was pruned from the log`);
  if (page.entries.length > 0) return page;
  throw new CliError(
    EXIT.failed,
    `there is no entry ${leaf} in ${page.scoped ? 'your scope' : page.origin}`,
    {
      advice: `${lastmile`audit query --decision deny`} lists denials`,
    },
  );
}

function onlyCounted(first: unknown): CliError {
  const why =
    first === undefined
      ? 'its caller had too many denials'
      : `it followed the denial in entry ${first}, whose cause may differ`;
  return new CliError(EXIT.incomplete, `the audit log only counted this request: ${why}`, {
    advice: 'repeat the request after `audit.refusal_window` (a minute by default), and explain that denial',
  });
}

export function requestText({ leaf, origin, isCounted, entry }: LoggedRequest): string {
  const { subject, operation, key, algorithm } = entry;
  const attested = entry.attested as Attested | undefined;
  const { decisionInputs: inputs, partial } = decodeInputs(entry.inputs) ?? {};
  const typed = inputs?.typed ?? partial?.typed;
  const pairs = (values: object = {}, prefix = ''): string[] =>
    Object.entries(values).map(
      ([name, value]) =>
        `${prefix}${name} = ${JSON.stringify(value, (_, one) => (typeof one === 'bigint' ? Number(one) : one))}`,
    );
  const evidence = [attested?.evidence ?? [], attested?.onBehalfOf?.evidence ?? []].flat();
  return fields([
    ['entry', `${leaf}@${origin}, ${entry.time}${isCounted ? ' (an earlier request)' : ''}`],
    ['workload', subject],
    ['on behalf of', attested?.onBehalfOf?.subject],
    ['request', [operation, key, algorithm].filter(Boolean).join(' ')],
    ['emergency', emergencyText(entry)],
    ['content', inputs?.bytes ? [`${inputs.content}, ${inputs.bytes} bytes`] : []],
    [typed?.type ?? '', pairs(typed?.facts)],
    ['encryption context', pairs(inputs?.encryption)],
    ['digest', entry.inputs?.['digest'] as string | undefined],
    ['address', inputs?.peerAddress || undefined],
    ['evidence', inputs?.evidence.join(', ')],
    ['claims', evidence.flatMap(({ issuer, claims }) => pairs(claims, `${issuer}.`))],
    ['proof', entry.proof ? 'yes' : 'no'],
    ["caller's context", pairs(entry.callerContext)],
  ]);
}
