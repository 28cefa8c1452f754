/**
 * Compiles and evaluates the Common Expression Language (CEL) expressions of `when` and of guards. Static errors are
 * reported when the policy loads. A runtime error always yields a failed evaluation, never a value.
 */

import {
  type ASTNode,
  TypeError as CelTypeError,
  Environment,
  EvaluationError,
  ParseError,
  type ParseResult,
} from '@marcbachmann/cel-js';
import type { ContentRead, KeyUseQuery } from '../decision.ts';
import type { Attested } from '../names/attested.ts';
import { BoundsError, bindExpression, FactError, type Uses } from './bounds.ts';
import { type Claims, claimsOf, hasItem, partialLists, SubjectFacts } from './claim-facts.ts';
import { contentReads } from './content-reads.ts';
import { checkFacts, type FactWarning } from './fact-check.ts';
import type { FactContext, Shape } from './fact-shapes.ts';
import { describeShape } from './fact-types.ts';
import { ConnectionFacts, FactsError, KeyFacts, RequestFacts, WorkloadFacts } from './facts.ts';
import { beginPatternSteps, LinearPattern, PatternStepsError } from './linear-pattern.ts';
import { requireEqualTypes } from './strict-types.ts';
import { type Path, wholeReads } from './whole-reads.ts';

/** The result type: a boolean for `condition`, an integer for `monotonic`, a string or integer for `unique`. */
export type ExpressionKind = 'condition' | 'monotonic' | 'unique';

export interface Expression {
  readonly text: string;
  readonly usesNow: boolean;
  /** Never throws. */
  evaluate(activation: Activation): Evaluation;
}

export type Evaluation =
  | { readonly ok: true; readonly value: boolean | bigint | string }
  /** `message` is a single line of bounded length. */
  | { readonly ok: false; readonly message: string };

export type CompiledExpression =
  | { readonly ok: true; readonly expression: Expression; readonly warnings: readonly FactWarning[] }
  /** `offset` is the error's position in the expression, in UTF-16 code units. */
  | {
      readonly ok: false;
      readonly message: string;
      readonly offset: number;
      /** True for a `FactError`: the expression can be evaluated, but misuses a field's name or type. */
      readonly isFactError?: boolean | undefined;
    };

const MAX_EXPRESSION_LENGTH = 4096;
const MAX_MESSAGE_LENGTH = 320;
/** Longer values are not stored in a guard's history. Rules should guard a digest or a substring instead. */
const MAX_UNIQUE_LENGTH = 1024;

const DURATION = 'google.protobuf.Duration';

const environment: Environment = makeEnvironment();
// The library does not export its duration class, so take the constructor from an instance.
const Duration = environment.evaluate('duration("1s")').constructor as new (seconds: bigint) => object;

function makeEnvironment(): Environment {
  const env = new Environment({
    unlistedVariablesAreDyn: false,
    limits: { maxAstNodes: 512, maxDepth: 32, maxListElements: 256, maxMapEntries: 64, maxCallArguments: 3 },
  })
    .registerType('Request', {
      ctor: RequestFacts,
      fields: {
        operation: 'string',
        algorithm: 'string',
        bytes: 'int',
        content: 'string',
        digest: 'string',
        version: 'int',
        encryption: 'map',
        jwt: 'map',
        x509: 'map',
        dsse: 'map',
        ssh: 'map',
      },
    })
    .registerType('Workload', {
      ctor: WorkloadFacts,
      fields: { id: 'string', trustDomain: 'string', path: 'list<string>' },
    })
    .registerType('Subject', {
      ctor: SubjectFacts,
      fields: { id: 'string', trustDomain: 'string', path: 'list<string>', claims: 'map' },
    })
    .registerType('Key', { ctor: KeyFacts, fields: { name: 'string', path: 'list<string>' } })
    .registerType('Connection', { ctor: ConnectionFacts, fields: { peerAddress: 'string' } })
    .registerType('Pattern', { ctor: LinearPattern, fields: {} })
    .registerVariable('request', 'Request')
    .registerVariable('workload', 'Workload')
    .registerVariable('evidence', 'list<string>')
    .registerVariable('claims', 'map')
    .registerVariable('subject', 'Subject')
    .registerVariable('actor', 'Workload')
    .registerVariable('key', 'Key')
    .registerVariable('connection', 'Connection')
    .registerVariable('now', 'google.protobuf.Timestamp')
    .registerFunction('string.hasItem(string): bool', hasItem, { async: false })
    .registerFunction(
      'string.matches(Pattern): bool',
      (text: string, pattern: LinearPattern) => pattern.test(text),
      {
        async: false,
      },
    );
  // Compare durations with integers as seconds, or `request.jwt.lifetime <= 3600` would fail with "no such overload".
  const seconds = (duration: number | { valueOf(): number } | bigint): number =>
    typeof duration === 'bigint' ? Number(duration) * 1000 : duration.valueOf();
  for (const [left, right] of [
    [DURATION, 'int'],
    ['int', DURATION],
  ]) {
    env
      .registerOperator(`${left} < ${right}: bool`, (a, b) => seconds(a) < seconds(b))
      .registerOperator(`${left} <= ${right}: bool`, (a, b) => seconds(a) <= seconds(b))
      .registerOperator(`${left} > ${right}: bool`, (a, b) => seconds(a) > seconds(b))
      .registerOperator(`${left} >= ${right}: bool`, (a, b) => seconds(a) >= seconds(b));
  }
  return env;
}

/** `context` enables checking of field names and types. Omit it for an expression that was already checked. */
export function compileExpression(
  text: string,
  kind: ExpressionKind,
  context?: FactContext,
): CompiledExpression {
  if (text.length > MAX_EXPRESSION_LENGTH) {
    return { ok: false, message: `is longer than ${MAX_EXPRESSION_LENGTH} characters`, offset: 0 };
  }
  let parsed: ParseResult;
  let uses: Uses;
  let reads: readonly Path[];
  let found: readonly FactWarning[] = [];
  try {
    parsed = environment.parse(text);
    uses = bindExpression(parsed.ast as ASTNode);
    reads = wholeReads(parsed.ast);
    const { valid, type, error } = parsed.check();
    if (!valid || type === undefined) return compileFailure(error);
    if (!RESULT_TYPES[kind].includes(type)) {
      return { ok: false, message: `is ${describeType(type)}, but must be ${EXPECTED[kind]}`, offset: 0 };
    }
    requireEqualTypes(parsed.ast, text);
    if (context !== undefined) {
      // Parse again: binding and the library's type checker have modified the first tree.
      const { shape, warnings } = checkFacts(environment.parse(text).ast as ASTNode, text, context);
      if (!RESULT_KINDS[kind].includes(shape.kind))
        throw new FactError(0, `is ${describeShape(shape)}, but must be ${EXPECTED[kind]}`);
      found = warnings;
    }
  } catch (error) {
    return compileFailure(error);
  }
  return { ok: true, expression: new CelExpression(text, kind, parsed, uses, reads), warnings: found };
}

/** Returns what an expression reads of `request.TYPE`. The loader must have accepted `text`. */
export function contentReadsOf(text: string, type: string): ContentRead[] {
  return contentReads(environment.parse(text).ast as ASTNode, type);
}

const RESULT_TYPES: { readonly [kind in ExpressionKind]: readonly string[] } = {
  condition: ['bool', 'dyn'],
  monotonic: ['int', 'dyn'],
  unique: ['string', 'int', 'dyn'],
};
const RESULT_KINDS: { readonly [kind in ExpressionKind]: readonly Shape['kind'][] } = {
  condition: ['bool', 'unknown'],
  monotonic: ['whole', 'unknown'],
  unique: ['text', 'whole', 'unknown'],
};
const EXPECTED: { readonly [kind in ExpressionKind]: string } = {
  condition: 'a boolean',
  monotonic: 'an integer',
  unique: 'a string or an integer',
};

function describeType(type: string): string {
  return type === 'int' ? 'an integer' : `of type ${type}`;
}

// The library can also throw untyped errors on bad input. Report those as an invalid expression.
function compileFailure(error: unknown): CompiledExpression {
  if (error instanceof FactError)
    return { ok: false, message: sanitizeMessage(error.message), offset: error.offset, isFactError: true };
  if (error instanceof BoundsError)
    return { ok: false, message: sanitizeMessage(error.message), offset: error.offset };
  if (error instanceof ParseError || error instanceof CelTypeError || error instanceof EvaluationError) {
    return { ok: false, message: sanitizeMessage(error.summary), offset: error.range?.start ?? 0 };
  }
  return { ok: false, message: 'is not valid CEL', offset: 0 };
}

class CelExpression implements Expression {
  readonly text: string;
  readonly usesNow: boolean;
  readonly #kind: ExpressionKind;
  readonly #run: ParseResult;
  readonly #wholeReads: readonly Path[];

  constructor(text: string, kind: ExpressionKind, run: ParseResult, uses: Uses, reads: readonly Path[]) {
    this.text = text;
    this.usesNow = uses.now;
    this.#kind = kind;
    this.#run = run;
    this.#wholeReads = reads;
  }

  evaluate(activation: Activation): Evaluation {
    if (this.usesNow && !activation.isNowKnown)
      return { ok: false, message: 'the clock uncertainty is too high' };
    if (this.#wholeReads.some((path) => activation.hasPartialListAt(path))) {
      return { ok: false, message: 'only a part of a list claim was recorded: test it with hasItem()' };
    }
    // A caller can make every iteration of a loop throw. Capturing the unused stack traces takes half of the worst-case
    // time, so disable them. Evaluation is synchronous, so no other code is affected.
    const { stackTraceLimit } = Error;
    Error.stackTraceLimit = 0;
    let value: unknown;
    try {
      beginPatternSteps();
      value = this.#run(activation);
    } catch (error) {
      return { ok: false, message: evaluationErrorMessage(error, this.text) };
    } finally {
      Error.stackTraceLimit = stackTraceLimit;
    }
    return this.#accept(value);
  }

  #accept(value: unknown): Evaluation {
    const kind = this.#kind;
    switch (kind) {
      case 'condition':
        if (typeof value === 'boolean') return { ok: true, value };
        break;
      case 'monotonic':
        if (typeof value === 'bigint') return { ok: true, value };
        break;
      case 'unique':
        if (typeof value === 'bigint') return { ok: true, value: String(value) };
        if (typeof value === 'string') {
          if (value.length > MAX_UNIQUE_LENGTH) {
            return { ok: false, message: `the string is longer than ${MAX_UNIQUE_LENGTH} characters` };
          }
          // Otherwise all requests that leave the field empty would share one value.
          if (value === '') return { ok: false, message: 'the string is empty' };
          return { ok: true, value };
        }
        break;
      default:
        return kind satisfies never;
    }
    return { ok: false, message: `the value is not ${EXPECTED[kind]}` };
  }
}

/** The library's messages that end in a value. */
const QUOTING =
  /^(No such key(?:: index out of bounds)?|bool\(\) conversion error|integer overflow)[:,] (.*)$/s;

/** The message reaches audit entries, so it keeps a value only if the expression spells it out. */
function withoutRequestValue(message: string, expression: string): string {
  const [, problem, value = ''] = QUOTING.exec(message) ?? [];
  return problem === undefined || expression.includes(value) ? message : problem;
}

function evaluationErrorMessage(error: unknown, expression: string): string {
  if (error instanceof EvaluationError || error instanceof CelTypeError) {
    return sanitizeMessage(withoutRequestValue(error.summary, expression));
  }
  if (error instanceof FactsError || error instanceof PatternStepsError) {
    return sanitizeMessage(error.message);
  }
  return 'the expression cannot be evaluated';
}

// Messages quote requests and policy text and are shown in terminals, so strip control characters and truncate.
function sanitizeMessage(message: string): string {
  const safe = message.replace(/[\p{Cc}\p{Cf}\u2028\u2029]/gu, '?');
  return safe.length > MAX_MESSAGE_LENGTH ? `${safe.slice(0, MAX_MESSAGE_LENGTH)}…` : safe;
}

/** The CEL variables of one request, shared by all expressions that are evaluated for it. */
export class Activation {
  readonly request: RequestFacts;
  readonly workload: WorkloadFacts;
  readonly evidence: readonly string[];
  readonly key: KeyFacts;
  readonly connection: ConnectionFacts;
  readonly now: Date;
  /** False if the clock uncertainty exceeds `clock.maxDoubt`. */
  readonly isNowKnown: boolean;
  /** The caller. It differs from `workload` while a subject's own rules are evaluated. */
  readonly actor: WorkloadFacts;
  readonly #attested: Attested | undefined;
  readonly #statements: Attested['evidence'];
  #claims: Claims | undefined;
  #subject: SubjectFacts | undefined;
  #partialLists: readonly Path[] | undefined;

  /**
   * `query.spiffeId` and `query.key` must be well-formed.
   * @param statements those that matched the rule's `statements`. No other statement's claims are visible.
   * @throws FactsError
   */
  constructor(query: KeyUseQuery, now: number, isNowKnown: boolean, statements: Attested['evidence'] = []) {
    this.#statements = statements;
    this.request = new RequestFacts(query, (seconds) => new Duration(seconds));
    this.workload = new WorkloadFacts(query.spiffeId);
    this.evidence = [...(query.decisionInputs?.evidence ?? [])];
    this.key = new KeyFacts(query.key);
    this.connection = new ConnectionFacts(query.decisionInputs?.peerAddress ?? '');
    this.now = new Date(now);
    this.isNowKnown = isNowKnown;
    this.actor = query.actor === undefined ? this.workload : new WorkloadFacts(query.actor);
    this.#attested = query.decisionInputs?.attested;
  }

  get claims(): Claims {
    this.#claims ??= claimsOf(
      (this.#attested?.evidence ?? []).filter(({ kind }) => kind !== 'statement').concat(this.#statements),
    );
    return this.#claims;
  }

  /** True if the value at `path` is a partial list, or contains one. */
  hasPartialListAt(path: Path): boolean {
    this.#partialLists ??= partialLists(this.#attested ?? { evidence: [] });
    return this.#partialLists.some((list) => path.every((name, i) => name === list[i]));
  }

  get subject(): SubjectFacts {
    this.#subject ??= new SubjectFacts(this.#attested?.onBehalfOf);
    return this.#subject;
  }
}
