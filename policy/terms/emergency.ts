/** The term for `emergency` and `except-emergency`. */

import { operationsReturning } from '../operations.ts';
import { type ContextTerms, contextGaps } from '../rule/context-terms.ts';
import type { RuleDocument } from '../schema/schema.ts';
import type { Report } from '../source/report.ts';
import type { YamlPath } from '../source/source.ts';
import type { EvaluationContext } from './evaluation-context.ts';
import type { DynamicParts, Term } from './term.ts';

interface RuleWith<Part extends keyof DynamicParts> {
  readonly dynamic: Pick<DynamicParts, Part> | undefined;
}

const ANY_REASON: ContextTerms = { reason: ['*'] };
/** The requests for these operations have no `emergency` field. */
const WITHOUT_FLAG = operationsReturning('verdict', 'random', 'claim');

export const EMERGENCY: Term<'emergency' | 'except-emergency', 'isEmergency' | 'exceptsEmergency'> = {
  load(rule, path, { report }) {
    checkFields(rule, path, report);
    return { isEmergency: rule.emergency, exceptsEmergency: rule['except-emergency'] };
  },
  references: () => [],
  stage: 'caller',
  allow: ({ isEmergency }) => isEmergency && { gaps: emergencyGaps },
  // The flag alone escapes no deny rule, or ordinary rules would pass too. See `overrides`.
  deny: () => undefined,
  readsClock: () => false,
  authority: ({ isEmergency, exceptsEmergency }) => ({ isEmergency, exceptsEmergency }),
  describe: ({ isEmergency }) => [isEmergency && 'emergency access and a reason, which the caller chooses'],
};

/** True for a rule with `emergency` or `quorum.emergency`. */
export function isForEmergencies(parts: RuleWith<'isEmergency' | 'quorum'>['dynamic']): boolean {
  return parts?.isEmergency === true || parts?.quorum?.emergency === true;
}

/** True if the allow rule can serve a request that the deny rule matches. */
export function overrides(allow: RuleWith<'isEmergency'>, deny: RuleWith<'exceptsEmergency'>): boolean {
  return allow.dynamic?.isEmergency === true && deny.dynamic?.exceptsEmergency === true;
}

function emergencyGaps({ decisionInputs }: EvaluationContext): readonly string[] {
  if (decisionInputs?.isEmergency !== true) return ['the request does not ask for emergency access'];
  if (contextGaps(ANY_REASON, decisionInputs).length > 0) {
    return ['emergency access needs the context `reason`'];
  }
  return [];
}

function checkFields(rule: RuleDocument, path: YamlPath, report: Report): void {
  if (rule['except-emergency'] && rule.effect === 'allow') {
    report.refuseAtKey(
      [...path, 'except-emergency'],
      'only a deny rule can have `except-emergency`; to allow emergency access, write `emergency: true`',
    );
  }
  if (rule.emergency === undefined) return;
  if (rule.effect === 'deny') {
    report.refuseAtKey(
      [...path, 'emergency'],
      'a deny rule cannot have `emergency`; to let emergency rules override it, write `except-emergency: true`',
    );
    return;
  }
  const unfit = rule.operations.findIndex((operation) => WITHOUT_FLAG.has(operation));
  if (unfit < 0) return;
  report.refuse(
    [...path, 'operations', unfit],
    `\`${rule.operations[unfit]}\` requests cannot ask for emergency access: move it to a rule without \`emergency\``,
  );
}
