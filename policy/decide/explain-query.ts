/** Builds a policy query from the arguments of `policy explain`. */

import { contextProblem, nonEmptyContext } from '../../broker/base/context-limits.ts';
import { parseSimulatedFacts, simulatedEncryptionProblem } from '../condition/simulated-facts.ts';
import type { DecisionInputs, Facts, KeyUseQuery } from '../decision.ts';
import type { IdentityFacts } from '../names/identity-facts.ts';
import { parseInstant } from '../names/instant.ts';
import { contextOf, type RequestContext } from '../names/request-context.ts';
import { CONTENTS, FACTS_TYPE, type FactsType, OPERATION_CONTENTS, OPERATIONS } from '../operations.ts';
import { describedFacts, describedIdentity } from '../schema/identity-schema.ts';
import { parseYamlSource } from '../source/source.ts';
import { formatSourceIssue } from '../source/source-issue.ts';
import { readSource } from '../source/source-schema.ts';

/** A hypothetical request, as a user describes it. Empty fields take the defaults below. */
export interface DescribedRequest {
  readonly workload: string;
  readonly key: string;
  readonly operation: string;
  readonly algorithm: string;
  /** RFC 3339. Defaults to now. */
  readonly at: string;
  /** The uncertainty of `at`. Without `at`, the clock's own uncertainty is added. */
  readonly clockDoubtMs: number;
  /** Defaults to the operation's usual content kind. */
  readonly content: string;
  readonly bytes: number;
  /** 0 selects the active version. */
  readonly version: number;
  /** Defaults to `x509-svid`. */
  readonly evidence: readonly string[];
  /** JSON or YAML that follows `describedIdentity`. Mutually exclusive with `evidence`. */
  readonly identity?: string;
  /** Without the port. */
  readonly peerAddress: string;
  /** For typed signing: the content as conditions see it, in JSON or YAML. May be empty. */
  readonly facts: string;
  readonly context?: RequestContext | null | undefined;
  readonly emergency?: boolean;
  readonly encryptionContext?: Readonly<Record<string, string>>;
}

export class ExplainQueryError extends Error {
  override readonly name = 'ExplainQueryError';
}

const MAX_FACTS_BYTES = 64 * 1024;
/** @throws ExplainQueryError if a field is invalid */
export function buildExplainQuery(
  asked: DescribedRequest,
  clock: { readonly nowMs: number; readonly uncertaintyMs: number },
): KeyUseQuery & { readonly decisionInputs: DecisionInputs } {
  const operation = OPERATIONS.find((name) => name === asked.operation);
  if (operation === undefined)
    throw new ExplainQueryError(`operation must be one of ${OPERATIONS.join(', ')}`);
  const content =
    asked.content === '' ? OPERATION_CONTENTS[operation][0] : CONTENTS.find((name) => name === asked.content);
  if (content === undefined) throw new ExplainQueryError(`content must be one of ${CONTENTS.join(', ')}`);
  const now = asked.at === '' ? clock.nowMs : instant(asked.at);
  const type = FACTS_TYPE[operation];
  if (asked.facts !== '' && type === undefined)
    throw new ExplainQueryError('facts apply only to typed signing operations');
  const context = contextOf(asked.context);
  const encryption = nonEmptyContext(asked.encryptionContext);
  const problem =
    contextProblem(context) ?? simulatedEncryptionProblem(encryption, operation, asked.algorithm);
  if (problem !== undefined) throw new ExplainQueryError(problem);
  const decisionInputs: DecisionInputs = {
    now,
    clockDoubtMs: asked.clockDoubtMs + (asked.at === '' ? clock.uncertaintyMs : 0),
    bytes: asked.bytes,
    content,
    version: asked.version,
    typed:
      type === undefined || asked.facts === '' ? undefined : { type, facts: factsOf(asked.facts, type, now) },
    ...identityOf(asked, now),
    peerAddress: asked.peerAddress,
    ...(context && { context }),
    ...(asked.emergency && { isEmergency: true }),
    ...(encryption && { encryption }),
  };
  return {
    spiffeId: asked.workload,
    operation,
    key: asked.key,
    algorithm: asked.algorithm,
    decisionInputs,
  };
}

function identityOf({ identity = '', evidence, workload }: DescribedRequest, now: number): IdentityFacts {
  if (identity === '') return { evidence: evidence.length === 0 ? ['x509-svid'] : [...evidence] };
  if (evidence.length > 0)
    throw new ExplainQueryError('identity includes its own evidence: specify identity or evidence, not both');
  const parsed = parseYamlSource(identity, { file: 'identity', maxBytes: MAX_FACTS_BYTES });
  const read = parsed.ok ? readSource(parsed.source, describedIdentity) : parsed;
  if (!read.ok) throw new ExplainQueryError(read.issues.map(formatSourceIssue).join('\n'));
  return describedFacts(read.value, workload, now);
}

function instant(text: string): number {
  const time = parseInstant(text);
  if (time === undefined)
    throw new ExplainQueryError(
      'at must be an RFC 3339 timestamp with an offset, such as 2026-11-21T08:00:00Z',
    );
  return time;
}

function factsOf(text: string, type: FactsType, now: number): Facts {
  const parsed = parseYamlSource(text, { file: 'facts', maxBytes: MAX_FACTS_BYTES });
  if (!parsed.ok) throw new ExplainQueryError(parsed.issues.map(formatSourceIssue).join('\n'));
  const { source } = parsed;
  const read = parseSimulatedFacts(type, source.value, now);
  if (read.ok) return read.facts;
  const issues = read.problems.map(({ path, message }) => source.issue(path, message));
  throw new ExplainQueryError(issues.map(formatSourceIssue).join('\n'));
}
