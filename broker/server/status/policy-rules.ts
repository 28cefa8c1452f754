/** Raises alarms for entries of the active policy that are outdated, have no effect, or only observe. */

import type { TenantOverlap } from '../../../policy/decide/tenant-overlaps.ts';
import type { PolicySet } from '../../../policy/decision.ts';
import { formatSourceIssue, type SourceIssue } from '../../../policy/source/source-issue.ts';
import { lastmileLine } from '../../base/command-hint.ts';
import type { Remedy } from '../../base/remedy.ts';
import { messageOf } from '../../base/unknown.ts';
import { type Alarm, alarm } from '../../common/alarms/alarm.ts';
import { outdatedMessage, type ToleratedFindings } from '../policy/first-findings.ts';
import type { PolicyHolder } from '../policy/policy-holder.ts';

const SHOWN_RULES = 8;

/** Raises one alarm for each place that has findings, and one for those beyond the first. */
export function outdatedPolicyAlarms({ first, count }: ToleratedFindings): Alarm[] {
  const places = Map.groupBy(first, ({ file, path }) => `${file} ${path}`);
  const alarms = [...places.values()].map((issues) => {
    const about = [...new Set(issues.map(placeOf))];
    return alarm('policy-outdated', {
      about,
      summary: `in the active policy: ${issues.map(formatSourceIssue).join('; ')}`,
      remedy: [{ setting: `policy:${about.join()}`, note: 'make that edit, and activate the policy' }],
    });
  });
  if (count === first.length) return alarms;
  const rest = alarm('policy-outdated', {
    summary: `the active policy has ${outdatedMessage(count)}, and only the first ${first.length} have an alarm`,
    remedy: [
      { command: lastmileLine`policy show --out active-policy.yaml` },
      { command: lastmileLine`policy check active-policy.yaml`, note: 'print every edit' },
    ],
  });
  return [...alarms, rest];
}

/** Each tenant's file counts its own entries, so its paths end with the tenant, as its file's name does. */
function placeOf({ file = '', path }: SourceIssue): string {
  return path + (/#[^#/.]+$/.exec(file)?.[0] ?? '');
}

/** Raises one alarm for each rule of the platform that has lasting overlaps. */
export function overlapAlarms(overlaps: readonly TenantOverlap[]): Alarm[] {
  return [...Map.groupBy(overlaps, ({ platformRule }) => platformRule)].map(([rule, own]) => {
    const ids = (isStricter: boolean): string =>
      own.flatMap((one) => (one.isPlatformStricter === isStricter ? one.tenantRule : [])).join(', ');
    const voiding = ids(true);
    const voided = ids(false);
    const effects = [
      voiding &&
        `${voiding} can void the terms of the rule ${rule}, and will stop serving what it covers unless you add \`alternatives: [${voiding}]\` to ${rule}`,
      voided && `the rule ${rule} can void the terms of ${voided}, which will then hold for it too`,
    ];
    const about = [`rules[${rule}]`];
    return alarm('policy-outdated', {
      about,
      summary: `tenants' rules keep the overlaps that an older release activated, until the platform's part next changes: ${effects.filter(Boolean).join('; ')}`,
      remedy: [
        {
          setting: `policy:${about.join()}`,
          note: "make that edit or any other in the platform's part, and activate the policy",
        },
      ],
    });
  });
}

export function observingAlarms({ observing }: Pick<PolicySet, 'observing'>, now: number): Alarm[] {
  return observing.map(({ rule, until }) => {
    const about = [rule];
    const end = new Date(until).toISOString();
    if (now < until) {
      const summary = `the rule ${rule} only observes, until ${end}: it enforces only its constraints on content`;
      return alarm('rule-observing', { about, summary, remedy: [{ untilMs: until }] });
    }
    const summary = `the rule ${rule} was to observe until ${end} and is now enforced`;
    return alarm('rule-observation-ended', {
      about,
      summary,
      remedy: [{ setting: `policy:rules[${rule}].mode`, note: 'remove it and `until`' }],
    });
  });
}

export async function idleRuleAlarms(
  policy: Pick<PolicyHolder, 'ruleIssues'>,
  file: string,
): Promise<Alarm[]> {
  let issues: readonly SourceIssue[];
  try {
    issues = await policy.ruleIssues();
  } catch (error) {
    const summary = `policy: cannot check whether the keys that it names exist: ${messageOf(error)}`;
    const remedy: Remedy = [
      { page: 'docs/runbooks/alerts.md#restart-the-broker', note: 'remove that cause, and restart' },
    ];
    return [alarm('policy-unchecked', { summary, remedy })];
  }
  if (issues.length === 0) return [];
  const command = lastmileLine`policy check --online ${file}`;
  const about = [...new Set(issues.map(({ path }) => path))];
  const edits = about
    .slice(0, SHOWN_RULES)
    .map((path) => ({ setting: `policy:${path}`, note: 'create the key, or correct or remove the entry' }));
  const remedy: Remedy = [{ command, note: 'find the lines' }, ...edits];
  return [alarm('rule-matches-no-key', { about, summary: sentenceOf(issues), remedy })];
}

function sentenceOf(issues: readonly SourceIssue[]): string {
  const shown = issues.slice(0, SHOWN_RULES).map(({ message }) => message);
  const rest = issues.length - shown.length;
  return `policy: ${shown.join('; ')}${rest === 0 ? '' : ` and ${rest} more`}`;
}
