/** Defines `lastmile policy explain`, which explains the decision on a described or a logged request. */

import { type Command, Option } from 'commander';
import {
  buildExplainQuery,
  type DescribedRequest,
  ExplainQueryError,
} from '../../../../policy/decide/explain-query.ts';
import type { PolicySet } from '../../../../policy/decision.ts';
import { contextEntries, contextOf } from '../../../../policy/names/request-context.ts';
import { OPERATIONS } from '../../../../policy/operations.ts';
import {
  type ExplainedRequest,
  explainRequest,
  explainText,
  NO_SUCH_KEY,
  SHOWN_VERDICTS,
} from '../../../../policy/replay/explain.ts';
import type { ControlClient } from '../../../client/control-client.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import { unknownNames } from '../../../evidence/query/unknown-names.ts';
import { collect, count } from '../../input/arguments.ts';
import { CONTEXT_OPTIONS } from '../../input/context-options.ts';
import { encryptionContextOptions } from '../../input/encryption-options.ts';
import { readTextFile } from '../../input/files.ts';
import { policyOf } from '../../input/policy-file.ts';
import { absoluteTime } from '../../input/time.ts';
import { withHistory } from '../../investigation/query/open-history.ts';
import { unknownNamesText } from '../../investigation/query/unknown-names-text.ts';
import { CONTROL, onDemand } from '../../runner/connections.ts';
import { commandsOf, type Input } from '../../runner/runner.ts';
import type { CliContext } from '../../shared/context.ts';
import type { FlagsOf } from '../../shared/options.ts';
import { printable } from '../../shared/output.ts';
import { rejectConnectionOptions } from '../../shared/unused-options.ts';
import { type Explanation, entryReference, explainEntry, explainedOf, requestText } from './explain-entry.ts';
import { omitFromText } from './text-cuts.ts';

const MAX_FACTS_BYTES = 64 * 1024;

const REQUEST_OPTIONS = {
  '--workload <spiffe-id>': 'SPIFFE ID of the calling workload',
  '--operation <name>': { help: 'requested operation', choices: OPERATIONS },
  '--key <name>': { help: 'key name; omit for random', default: '' },
  '--algorithm <name>': { help: 'JOSE algorithm name', default: '' },
  '--at <time>': { help: 'time of the request: RFC 3339 or a date (default: now)', parse: absoluteTime },
  '--doubt-ms <n>': { help: 'clock uncertainty to assume, in milliseconds', parse: count },
  '--content <kind>': {
    help: 'type of input in the request',
    choices: ['message', 'digest', 'plaintext', 'ciphertext', 'typed', 'payload', 'none'],
  },
  '--bytes <n>': { help: 'size of the input in bytes', parse: count },
  '--key-version <n>': { help: 'key version that the request pins', parse: count },
  '--evidence <kind>': {
    help: "type of the workload's evidence (repeatable); defaults to x509-svid",
    parse: collect,
    default: [],
  },
  '--identity <yaml>':
    'detailed evidence, proof and subject, instead of --evidence; for example {evidence: [{issuer: github, age: 20m, claims: {ref: refs/heads/main}}], proof: true}',
  '--peer <address>':
    "caller's IP address, without a port (default: unknown, which no allow rule with `networks` accepts)",
  '--facts <file>':
    'for typed signing, a JSON or YAML file with the fields that conditions inspect; for a JWT, its claims and `lifetime` in seconds',
  '--emergency': 'the request asks for emergency access',
  ...encryptionContextOptions("pair in the request's encryption context"),
  '--policy <file>': 'evaluate this policy file instead of calling the broker',
  ...CONTEXT_OPTIONS,
} as const;

export function addExplain(policy: Command, context: CliContext): void {
  commandsOf(policy, context)('explain', {
    description:
      'Explain the decision on a logged or a described request. With --entry, uses the audit entry and the policy of that time, and exits with code 5 if the log lacks the details. With --workload and --operation, lists everything that would block the request: rules, freezes, key state, limits, guards and approvals. With --policy, evaluates only the rules in that file. This is a dry run and consumes nothing. Exits with code 0 even if the request would be denied.',
    options: {
      ...REQUEST_OPTIONS,
      '--entry <number[@origin]>': {
        help: 'audit entry to explain, as a denial prints it; needs Audit.Query',
        parse: entryReference,
        conflicts: Object.keys(REQUEST_OPTIONS).map((spelling) => new Option(spelling).attributeName()),
      },
    },
    examples: [
      'lastmile policy explain --workload spiffe://example.org/ns/payments/sa/api --operation sign --key payments/jwt --algorithm ES256',
    ],
    connection: onDemand(CONTROL),
    prepare: async (input) => input.flags.entry ?? (await readDescription(input)),
    async run(connect, { context, flags, prepared }): Promise<Explanation> {
      if ('leaf' in prepared) return explainEntry(context, flags, prepared);
      const { localPolicy, request } = prepared;
      if (localPolicy !== undefined) return { explained: explainOffline(localPolicy, request) };
      return { explained: await connect((client) => explainOnline(client, request)) };
    },
    text({ explained, logged }, { context }) {
      omitFromText(context, 'rules that are further from matching', explained.considered, SHOWN_VERDICTS);
      const decision = printable(explainText(explained, logged === undefined), '\n');
      return logged === undefined ? decision : `${decision}\n${requestText(logged)}`;
    },
    async footer({ explained, logged }, { context, flags }) {
      if (!explained.refusals.some(({ text }) => text === NO_SUCH_KEY)) return '';
      const asked = [{ kind: 'key', name: logged?.entry.key ?? flags.key }] as const;
      const search = withHistory(context, flags, undefined, (opened) => unknownNames(opened, asked));
      // The explanation stands without the nearest names, as when another broker of the cluster is down.
      return unknownNamesText(await search.catch(() => []));
    },
    json: ({ explained, logged }) => ({
      ...explained,
      origin: logged?.origin,
      counted: logged?.isCounted,
      entry: logged?.entry,
    }),
    verdict({ incomplete }) {
      if (incomplete !== undefined) throw incomplete;
    },
  });
}

async function readDescription({ context, flags, command }: Input<unknown, FlagsOf<typeof REQUEST_OPTIONS>>) {
  if (flags.workload === undefined || flags.operation === undefined) {
    throw new CliError(EXIT.usage, 'either --entry, or both --workload and --operation, are required');
  }
  if (flags.policy !== undefined) rejectConnectionOptions(command, '--policy does not contact a broker');
  const localPolicy = flags.policy === undefined ? undefined : await policyOf(context, flags.policy);
  const request: DescribedRequest = {
    workload: flags.workload,
    key: flags.key,
    operation: flags.operation,
    algorithm: flags.algorithm,
    at: flags.at ?? '',
    clockDoubtMs: flags.doubtMs ?? 0,
    content: flags.content ?? '',
    bytes: flags.bytes ?? 0,
    version: flags.keyVersion ?? 0,
    evidence: flags.evidence,
    identity: flags.identity ?? '',
    peerAddress: flags.peer ?? '',
    context: contextOf(flags),
    ...(flags.emergency && { emergency: true }),
    encryptionContext: flags.encryptionContext ?? {},
    facts: flags.facts === undefined ? '' : await readTextFile(context, flags.facts, MAX_FACTS_BYTES),
  };
  return { localPolicy, request };
}

function explainOffline(policy: PolicySet, request: DescribedRequest): ExplainedRequest {
  try {
    return explainRequest(policy, buildExplainQuery(request, { nowMs: Date.now(), uncertaintyMs: 0 }));
  } catch (error) {
    if (!(error instanceof ExplainQueryError)) throw error;
    throw new CliError(EXIT.usage, error.message, { cause: error });
  }
}

async function explainOnline(client: ControlClient, request: DescribedRequest): Promise<ExplainedRequest> {
  const context = Object.fromEntries(contextEntries(request.context ?? {}));
  return explainedOf(
    await client.admin('ExplainPolicy', { ...request, evidence: [...request.evidence], context }),
  );
}
