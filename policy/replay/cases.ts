/** Loads and runs the cases of `lastmile policy test`. Each starts with empty counters and runs its requests in order. */

import { z } from 'zod';
import { CONTEXT_FIELDS, contextProblem } from '../../broker/base/context-limits.ts';
import { UNIT_MS } from '../../broker/base/duration-units.ts';
import { ALGORITHMS } from '../../hsm-adapters/algorithms.ts';
import { parseSimulatedFacts, simulatedEncryptionProblem } from '../condition/simulated-facts.ts';
import type { DecisionInputs, KeyUseQuery } from '../decision.ts';
import { parseInstant } from '../names/instant.ts';
import { isKeyName } from '../names/key-name.ts';
import { contextOf } from '../names/request-context.ts';
import { CONTENTS, FACTS_TYPE, OPERATION_CONTENTS, OPERATIONS, type Operation } from '../operations.ts';
import { spiffeIdOrUndefined } from '../rule/scope.ts';
import { describedFacts, describedIdentity } from '../schema/identity-schema.ts';
import { parseYamlSource, type YamlPath, type YamlSource } from '../source/source.ts';
import { quoteSource, type SourceIssue } from '../source/source-issue.ts';
import { readSource } from '../source/source-schema.ts';
import {
  explainDenial,
  PolicyReplayer,
  type ReplayAssumptions,
  type ReplayedPolicy,
} from './replay-player.ts';

export const MAX_CASES_BYTES = 1024 * 1024;

const DURATION = /^(\d{1,9})(ms|s|m|h|d)$/;

const instant = z
  .string()
  .refine(
    (text) => parseInstant(text) !== undefined,
    'must be a timestamp with an offset, such as 2026-11-21T08:00:00Z',
  )
  .describe('The request time (RFC 3339).');

const duration = z.string().regex(DURATION, 'must be a duration such as 250ms, 30s, 15m, 2h or 1d');

const requestFields = {
  workload: z.string().max(2048).optional().describe("The caller's SPIFFE ID."),
  key: z.string().max(128).optional().describe('The key name. Omit it for `random`.'),
  operation: z.enum(OPERATIONS).optional().describe('The requested operation.'),
  algorithm: z
    .enum([...ALGORITHMS, 'EdDSA'])
    .optional()
    .describe('The JOSE algorithm name. By default the request specifies none.'),
  at: instant.optional(),
  doubt: duration.optional().describe('The clock uncertainty. Defaults to zero.'),
  bytes: z
    .number()
    .int()
    .nonnegative()
    .optional()
    .describe('The size of the input: message, digest, plaintext, ciphertext, claims, CSR or payload.'),
  content: z.enum(CONTENTS).optional().describe('The kind of input.'),
  version: z
    .number()
    .int()
    .nonnegative()
    .optional()
    .describe('The pinned key version, or 0 for the active version.'),
  approved: z.boolean().optional().describe('Treat the request as approved if its rule has a quorum.'),
  rawSigning: z
    .boolean()
    .optional()
    .describe(
      'The key was created with `--raw-signing`, so it allows raw signing even if a typed signing rule names it.',
    ),
  evidence: z
    .array(z.string().min(1).max(64))
    .max(16)
    .optional()
    .describe('The kinds of evidence presented. Defaults to `[x509-svid]`.'),
  identity: describedIdentity
    .optional()
    .describe('Detailed evidence, a proof and a subject. Use it instead of `evidence`.'),
  context: z
    .partialRecord(z.enum(CONTEXT_FIELDS), z.string())
    .optional()
    .describe("The request's context: `tool`, `artefact`, `reason` and `ticket`."),
  emergency: z.boolean().optional().describe('The request asks for emergency access.'),
  peer: z
    .string()
    .max(64)
    .optional()
    .describe(
      "The caller's IP address, without the port. Defaults to `127.0.0.1`. An empty string means that it is unknown.",
    ),
  request: z
    .strictObject({
      jwt: z.unknown().optional(),
      x509: z.unknown().optional(),
      dsse: z.unknown().optional(),
      ssh: z.unknown().optional(),
      encryption: z.record(z.string(), z.string()).optional(),
    })
    .optional()
    .describe(
      'The typed content or encryption context, as conditions see it. Whole numbers become CEL integers.',
    ),
} as const;

const expectation = {
  expect: z
    .enum(['allow', 'deny', 'pending'])
    .describe('The expected decision. `pending` means that the request needs approval; see `approved`.'),
  rule: z
    .string()
    .max(64)
    .optional()
    .describe('The expected id of the deciding rule. An empty string means that no rule matches.'),
  times: z
    .number()
    .int()
    .min(1)
    .max(100_000)
    .optional()
    .describe('How many times to send the request, all at the same instant. Defaults to 1.'),
} as const;

const caseSchema = z.strictObject({
  name: z.string().min(1).max(256),
  ...requestFields,
  ...expectation,
  expect: expectation.expect.optional(),
  requests: z
    .array(
      z.strictObject({
        ...requestFields,
        after: duration.optional().describe('The delay after the previous request.'),
        ...expectation,
      }),
    )
    .min(1)
    .max(1000)
    .optional()
    .describe("A sequence of requests. Each inherits the case's fields and can override them."),
});

const casesSchema = z.strictObject({
  version: z.literal(1).describe('The file format version.'),
  policy: z.string().min(1).max(4096).optional().describe('The policy file, relative to this one.'),
  cases: z.array(caseSchema).min(1).max(10_000),
});

type CasesDocument = z.output<typeof casesSchema>;
type CaseDocument = CasesDocument['cases'][number];
type StepDocument = NonNullable<CaseDocument['requests']>[number];

interface PolicyCases {
  /** The path of the policy file, relative to the cases file. */
  readonly policy: string | undefined;
  readonly cases: readonly PolicyCase[];
}

interface PolicyCase {
  readonly name: string;
  readonly steps: readonly CaseStep[];
  readonly source: YamlSource;
}

interface CaseStep {
  readonly query: KeyUseQuery;
  readonly times: number;
  readonly known: ReplayAssumptions;
  readonly expect: 'allow' | 'deny' | 'pending';
  readonly rule: string | undefined;
  readonly path: YamlPath;
}

type LoadedCases =
  | { readonly ok: true; readonly cases: PolicyCases }
  | { readonly ok: false; readonly issues: readonly SourceIssue[] };

/** Loads a cases file. Never throws for bad input. */
export function loadCases(bytes: Uint8Array, file?: string): LoadedCases {
  const parsed = parseYamlSource(bytes, { file, maxBytes: MAX_CASES_BYTES });
  if (!parsed.ok) return parsed;
  const { source } = parsed;
  const read = readSource(source, casesSchema);
  if (!read.ok) return read;
  const issues: SourceIssue[] = [];
  const report = (path: YamlPath, message: string): void => {
    if (issues.length < 50) issues.push(source.issue(path, message));
  };
  const names = new Set<string>();
  const cases = read.value.cases.map((one, i): PolicyCase => {
    if (names.has(one.name))
      report(['cases', i, 'name'], `another case is already named ${quoteSource(one.name)}`);
    names.add(one.name);
    return { name: one.name, source, steps: stepsOf(one, ['cases', i], report) };
  });
  return issues.length > 0
    ? { ok: false, issues }
    : { ok: true, cases: { policy: read.value.policy, cases } };
}

type Report = (path: YamlPath, message: string) => void;

function stepsOf(one: CaseDocument, path: YamlPath, report: Report): CaseStep[] {
  const { name: _name, requests, ...fields } = one;
  if (requests === undefined) {
    if (fields.expect === undefined) {
      report(path, 'the case needs `expect` or `requests`');
      return [];
    }
    return stepOf({ ...fields, expect: fields.expect }, instantOf(fields.at), path, path, report);
  }
  for (const field of ['expect', 'rule', 'times'] as const) {
    if (fields[field] !== undefined)
      report([...path, field], `\`${field}\` must be set on each item of \`requests\`, not on the case`);
  }
  const steps: CaseStep[] = [];
  const { expect: _expect, rule: _rule, times: _times, ...common } = fields;
  for (const [i, request] of requests.entries()) {
    const before = steps.at(-1)?.query.decisionInputs?.now;
    const at = [...path, 'requests', i];
    if (request.after !== undefined && request.at !== undefined)
      report([...at, 'after'], '`after` and `at` both set the time; remove one');
    steps.push(...stepOf({ ...common, ...request }, timeOf(request, common.at, before), at, path, report));
  }
  return steps;
}

function stepOf(
  step: StepDocument,
  now: number,
  path: YamlPath,
  casePath: YamlPath,
  report: Report,
): CaseStep[] {
  const { workload, operation, key = '' } = step;
  const missing = (field: string): void => report(casePath, `\`${field}\` is missing`);
  const id = workload === undefined ? undefined : spiffeIdOrUndefined(workload);
  if (workload === undefined) missing('workload');
  else if (id === undefined || id.segments.length === 0)
    report([...path, 'workload'], `${quoteSource(workload)} is not the SPIFFE ID of a workload`);
  if (operation === undefined) missing('operation');
  else if (operation === 'random' ? key !== '' : !isKeyName(key)) {
    if (key === '') missing('key');
    else
      report(
        [...path, 'key'],
        operation === 'random' ? '`random` uses no key' : `${quoteSource(key)} is not a key name`,
      );
  }
  if (workload === undefined || operation === undefined) return [];
  const decisionInputs = decisionInputsOf(step, operation, now, path, report);
  return [
    {
      query: { spiffeId: workload, operation, key, algorithm: step.algorithm ?? '', decisionInputs },
      times: step.times ?? 1,
      known: { isApproved: step.approved, isRawKey: step.rawSigning },
      expect: step.expect,
      rule: step.rule,
      path: [...path, step.rule === undefined ? 'expect' : 'rule'],
    },
  ];
}

/** The default request time. It is arbitrary on purpose, so a test that depends on the time must set `at`. */
const DEFAULT_TIME = Date.UTC(2000, 0, 1);

function decisionInputsOf(
  step: StepDocument,
  operation: Operation,
  now: number,
  path: YamlPath,
  report: Report,
): DecisionInputs {
  const types = (['jwt', 'x509', 'dsse', 'ssh'] as const).filter(
    (type) => step.request?.[type] !== undefined,
  );
  if (types.length > 1)
    report([...path, 'request'], '`request` can have only one of `jwt`, `x509`, `dsse` and `ssh`');
  const [type] = types;
  if (type !== undefined && type !== FACTS_TYPE[operation])
    report([...path, 'request', type], `\`${type}\` does not apply to \`${operation}\``);
  const contents = OPERATION_CONTENTS[operation];
  const content = step.content ?? contents[0];
  if (!contents.includes(content))
    report([...path, 'content'], `\`${operation}\` takes ${contents.join(' or ')}`);
  const read = type === undefined ? undefined : parseSimulatedFacts(type, step.request?.[type], now);
  if (type !== undefined && read?.ok === false) {
    for (const { path: within, message } of read.problems)
      report([...path, 'request', type, ...within], message);
  }
  if (step.identity !== undefined && step.evidence !== undefined)
    report(
      [...path, 'identity'],
      '`identity` includes its own `evidence`: set `identity` or `evidence`, not both',
    );
  const context = contextOf(step.context);
  const problem = contextProblem(context);
  if (problem !== undefined) report([...path, 'context'], problem);
  const encryption = step.request?.encryption;
  const invalid = simulatedEncryptionProblem(encryption, operation, step.algorithm);
  if (invalid !== undefined) report([...path, 'request', 'encryption'], invalid);
  return Object.freeze({
    now,
    clockDoubtMs: step.doubt === undefined ? 0 : milliseconds(step.doubt),
    bytes: step.bytes ?? 0,
    content,
    version: step.version ?? 0,
    typed: type !== undefined && read?.ok === true ? Object.freeze({ type, facts: read.facts }) : undefined,
    evidence: Object.freeze(step.evidence ?? ['x509-svid']),
    ...(step.identity && describedFacts(step.identity, step.workload ?? '', now)),
    peerAddress: step.peer ?? '127.0.0.1',
    ...(context && { context }),
    isEmergency: step.emergency,
    ...(encryption && { encryption }),
  });
}

/** Returns the time of a request in a sequence. Only its own `at` can put it earlier than the request `before` it. */
function timeOf({ at, after }: StepDocument, caseAt: string | undefined, before: number | undefined): number {
  if (at !== undefined) return instantOf(at);
  const previous = before ?? instantOf(caseAt);
  if (after !== undefined) return previous + milliseconds(after);
  return caseAt === undefined ? previous : Math.max(previous, instantOf(caseAt));
}

function instantOf(at: string | undefined): number {
  if (at === undefined) return DEFAULT_TIME;
  return parseInstant(at) ?? DEFAULT_TIME;
}

function milliseconds(text: string): number {
  const [, amount = '0', unit = 'ms'] = DURATION.exec(text) ?? [];
  return Number(amount) * (UNIT_MS[unit] ?? 1);
}

interface CaseFailure {
  readonly name: string;
  readonly issue: SourceIssue;
}

interface CaseReport {
  readonly cases: number;
  readonly passed: number;
  readonly failures: readonly CaseFailure[];
}

/** Runs every case. A case stops at its first unexpected result. */
export function runCases({ cases }: PolicyCases, policy: ReplayedPolicy): CaseReport {
  const failures = cases.flatMap((one) => {
    const issue = firstFailure(one, policy);
    return issue === undefined ? [] : [{ name: one.name, issue }];
  });
  return { cases: cases.length, passed: cases.length - failures.length, failures };
}

function firstFailure({ name, steps, source }: PolicyCase, policy: ReplayedPolicy): SourceIssue | undefined {
  const player = new PolicyReplayer(policy);
  for (const { query, times, known, expect, rule, path } of steps) {
    for (let i = 1; i <= times; i++) {
      const played = player.play(query, known);
      if (played.effect === expect && (rule === undefined || played.rule === rule)) continue;
      const which = times === 1 ? '' : ` (repetition ${i} of ${times})`;
      const wanted = `${expect}${rule === undefined ? '' : rule === '' ? ' by no rule' : ` by ${rule}`}`;
      const got = `${played.effect}${played.rule === '' ? '' : ` by ${played.rule}`}`;
      const why =
        played.effect === 'allow'
          ? ''
          : `: ${played.why === '' ? explainDenial(policy.explain(query)) : played.why}`;
      return source.issue(path, `${name}${which}: expected ${wanted}, but got ${got}${why}`);
    }
  }
  return undefined;
}
