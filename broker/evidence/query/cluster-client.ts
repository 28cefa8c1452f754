/** A control client for a cluster. It merges what each broker keeps for itself, and reads replicated state from the first. */

import { type NamedLog, unqueriedOrigins } from '../../audit/query/multi-log.ts';
import type { ControlClient } from '../../client/control-client.ts';
import { LastmileError } from '../../client/transport/errors.ts';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';
import { formatFindingId, parseFindingId } from '../../incident/findings/finding-id.ts';
import type { AcknowledgeAnomaliesRequest } from '../../proto/gen/lastmile/v1/AcknowledgeAnomaliesRequest.ts';
import type { GetAccessRequest } from '../../proto/gen/lastmile/v1/GetAccessRequest.ts';
import type { GetAccessResponse__Output } from '../../proto/gen/lastmile/v1/GetAccessResponse.ts';
import type { ListFindingsRequest } from '../../proto/gen/lastmile/v1/ListFindingsRequest.ts';

export type ClusterClient = Pick<ControlClient, 'admin' | 'audit' | 'approvals'>;

export interface Broker extends Pick<NamedLog, 'origin' | 'address'> {
  readonly client: ControlClient;
}

/** The cluster reports the first of these that any detector is in. */
const DETECTOR_STATES = ['stalled', 'off', 'starting', 'learning', 'running'];

export function clusterClient(brokers: readonly Broker[], missing: readonly string[]): ClusterClient {
  const { client } = brokers[0]!;
  const merged: Readonly<Record<string, (request: object) => Promise<unknown> | undefined>> = {
    ListFindings: (request) => listFindings(brokers, missing, request),
    AcknowledgeAnomalies: (request) => acknowledge(brokers, missing, request),
    ListTokens: () => listTokens(brokers),
    GetAccess: (request: GetAccessRequest) =>
      request.policyHash ? earlierPolicy(brokers, request.policyHash) : undefined,
  };
  const call = (name: string, request: unknown) =>
    merged[name]?.(request as object) as Promise<never> | undefined;
  return {
    admin: (name, request, options) => call(name, request) ?? client.admin(name, request, options),
    audit: (name, request, options) => call(name, request) ?? client.audit(name, request, options),
    approvals: (name, request, options) => client.approvals(name, request, options),
  };
}

/** A member stores only the policies that it has enforced. */
async function earlierPolicy(brokers: readonly Broker[], policyHash: string) {
  let response: GetAccessResponse__Output | undefined;
  for (const { client } of brokers) {
    response = await client.audit('GetAccess', { policyHash });
    if (response.policy.length > 0) break;
  }
  return response;
}

/** `holders` are the brokers with matching findings. `unread` names the brokers that gave no response. */
async function findingsAt(
  brokers: readonly Broker[],
  missing: readonly string[],
  request: ListFindingsRequest,
) {
  const { id, origin } = parseFindingId(request.id ?? '');
  const results = await Promise.allSettled(
    brokers.map(async ({ client }) => ({
      client,
      answer: await client.audit('ListFindings', { ...request, id }),
    })),
  );
  const responses = results.flatMap((one) => (one.status === 'fulfilled' ? one.value : []));
  if (responses.length === 0) throw (results[0] as PromiseRejectedResult).reason;
  const unread = [...missing];
  for (const [i, result] of results.entries()) {
    if (result.status === 'fulfilled') continue;
    if (!(result.reason instanceof LastmileError)) throw result.reason;
    unread.push(`the findings of ${brokers[i]!.origin} were not read: ${result.reason.message}`);
  }
  const each = [...new Map(responses.map((one) => [one.answer.origin, one])).values()];
  const holders = each.filter(
    ({ answer }) => answer.findings.length > 0 && (origin ?? answer.origin) === answer.origin,
  );
  if (id !== '' && holders.length > 1) {
    throw new CliError(EXIT.usage, `several brokers have a finding ${id}`, {
      advice: `name one of ${holders.map(({ answer }) => formatFindingId(id, answer.origin)).join(', ')}`,
    });
  }
  return { answers: each.map(({ answer }) => answer), holders, unread };
}

/** Changes the responses in place, because a decoded message keeps its defaults on the prototype. */
async function listFindings(
  brokers: readonly Broker[],
  missing: readonly string[],
  request: ListFindingsRequest,
) {
  const { answers, holders, unread } = await findingsAt(brokers, missing, request);
  const origins = answers.map(({ origin }) => origin);
  const latest = (name: 'learningUntil' | 'detectingSince') =>
    answers
      .map((one) => one[name])
      .sort()
      .at(-1);
  const findings = holders.flatMap(({ answer: { findings, origin } }) =>
    findings.map((one) => Object.assign(one, { id: formatFindingId(one.id, origin) })),
  );
  const problems = answers.flatMap(({ origin, problems }) => problems.map((text) => `${origin}: ${text}`));
  if (answers.some(({ state }) => state !== 'off'))
    for (const { origin, state } of answers)
      if (state === 'off') problems.push(`${origin}: anomaly detection is off`);
  return Object.assign(answers[0]!, {
    findings: findings.sort((a, b) => b.firstAt.localeCompare(a.firstAt)),
    state: DETECTOR_STATES.find((name) => answers.some(({ state }) => state === name)) ?? answers[0]!.state,
    expected: [
      ...new Map(answers.flatMap(({ expected = [] }) => expected).map((one) => [one.id, one])).values(),
    ],
    learningUntil: latest('learningUntil'),
    detectingSince: latest('detectingSince'),
    behind: answers.reduce((sum, { behind }) => sum + behind, 0),
    problems: [...problems, ...unread],
    scoped: answers.some(({ scoped }) => scoped),
    origin: (request.id && holders[0]?.answer.origin) || origins.join(', '),
    otherOrigins: unqueriedOrigins(origins, answers),
  });
}

/** Locates every finding first, so that a wrong id acknowledges none. */
async function acknowledge(
  brokers: readonly Broker[],
  missing: readonly string[],
  request: AcknowledgeAnomaliesRequest,
) {
  const located = [];
  for (const text of request.ids ?? []) {
    const { id, origin } = parseFindingId(text);
    const {
      holders: [holder],
      unread,
    } = await findingsAt(brokers, missing, { id: text });
    // A missing broker may have another finding with the same id.
    if (unread.length > 0 && !(holder && origin)) {
      throw new CliError(
        EXIT.incomplete,
        `cannot locate ${text}, so none was acknowledged: ${unread.join('; ')}`,
        holder && { advice: `if you mean ${formatFindingId(id, holder.answer.origin)}, give that id` },
      );
    }
    if (!holder || !id)
      throw new CliError(EXIT.failed, `no broker has a finding ${text}: none was acknowledged`);
    located.push({ id, client: holder.client, origin: holder.answer.origin });
  }
  const ids: string[] = [];
  const answers = [];
  for (const [origin, own] of Map.groupBy(located, (one) => one.origin)) {
    const answer = await own[0]!.client.admin('AcknowledgeAnomalies', {
      ...request,
      ids: own.map(({ id }) => id),
    });
    ids.push(...answer.ids.map((id) => formatFindingId(id, origin)));
    answers.push(answer);
  }
  return { ...answers[0], ids, frozenWorkloads: [...new Set(answers.flatMap((one) => one.frozenWorkloads))] };
}

/** Lists a token once if all brokers report it alike, and otherwise once for each. */
async function listTokens(brokers: readonly Broker[]) {
  const answers = await Promise.all(brokers.map(({ client }) => client.admin('ListTokens', {})));
  const all = answers.flatMap(({ tokens }, i) =>
    tokens.map((token) => ({ token, origin: brokers[i]!.origin })),
  );
  const tokens = [...Map.groupBy(all, ({ token }) => token.name)].flatMap(([name, same]) =>
    new Set(same.map(({ token }) => `${token.serial} ${token.state} ${token.advice} ${token.unusableKeys}`))
      .size === 1
      ? same[0]!.token
      : same.map(({ token, origin }) => Object.assign(token, { name: `${name} at ${origin}` })),
  );
  return Object.assign(answers[0]!, { tokens });
}
