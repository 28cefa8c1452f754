/** Declares and checks `accepted_risks`, whose keys are the IDs of the alarms that report a standing risk. */

import { z } from 'zod';
import { quoteSource, type SourceIssue } from '../../../policy/source/source-issue.ts';
import { commandName } from '../../base/command-hint.ts';
import { ALARM_KINDS } from '../../common/alarms/kinds/table.ts';
import type { FileFinding, Findings } from '../../common/config/file-checks.ts';
import * as rules from '../../common/config/security-rules.ts';
import { GOVERNED, group, setting } from '../../common/config/setting.ts';
import { itemName } from '../../common/config/values.ts';

export const ACCEPTED_RISKS = 'accepted_risks';
export const BROKER_RISKS = ['log-not-witnessed', 'shared-user', 'backup-old'] as const;
export const TOKEN_RISKS = ['token-without-usage-log', 'token-not-hardware', 'pin-old'] as const;
const RISKS: readonly string[] = [...BROKER_RISKS, ...TOKEN_RISKS];

/** A switch such as `no`, which would accept the risk, is no reason. Neither is the remedy's placeholder. */
function isReason(text: string): boolean {
  if (/^(true|false|yes|no|on|off|reason)$/i.test(text)) return false;
  return /[\p{L}\p{N}]/u.test(text);
}

const reason = z
  .string()
  .trim()
  .max(500)
  .refine(isReason, 'needs a reason: say why the risk is acceptable')
  .refine(
    (text) => !/[\p{Cc}\p{Zl}\p{Zp}\p{Bidi_Control}]/u.test(text),
    'must be one line without control characters',
  );

const ofBroker = (description: string) =>
  setting(reason.optional(), {
    description,
    reload: GOVERNED,
    security: { ...rules.ADDING_WEAKENS, report: () => true },
  });

/** Tells editors what `withoutEmptiedMappings` allows. */
const MAY_BE_EMPTY = { type: ['object', 'null'] };

const byToken = (description: string) =>
  setting(z.record(z.string(), reason).optional().meta(MAY_BE_EMPTY), {
    description,
    reload: { kind: 'governed', as: 'entries' },
    security: { ...rules.MORE_WEAKENS, report: (reasons: object) => Object.keys(reasons).sort() },
  });

export const acceptedRisksSchema = group({
  'log-not-witnessed': ofBroker(
    'The reason to run without `audit.witnesses`. It does not cover a configured witness that fails.',
  ),
  'shared-user': ofBroker('The reason to run the broker’s processes as one user.'),
  'backup-old': ofBroker('The reason to run without `backup create`, such as backups by other means.'),
  'token-without-usage-log': byToken(
    'By token name, the reason to use a token on which a bypass of the broker cannot be detected.',
  ),
  'token-not-hardware': byToken('By token name, the reason to use a token that is not known to be hardware.'),
  'pin-old': byToken('By token name, the reason to keep a PIN for longer than `pin_max_age`.'),
})
  .prefault({})
  .meta(MAY_BE_EMPTY)
  .describe(
    `[Standing risks that you accept](../guides/accept-a-risk.md). They fire no alert, and ${commandName('status')} shows each with its reason.`,
  );

export type AcceptedRisks = z.output<typeof acceptedRisksSchema>;

/** YAML reads a key with nothing below it as null. Such a mapping accepts nothing, so it counts as absent. */
export function withoutEmptiedMappings(written: unknown): unknown {
  if (!isMapping(written)) return written;
  const { [ACCEPTED_RISKS]: risks, ...others } = written;
  if (risks === null) return others;
  if (!isMapping(risks)) return written;
  const kept = Object.entries(risks).filter(([id, value]) => value !== null || !isTokenRisk(id));
  return { ...written, [ACCEPTED_RISKS]: Object.fromEntries(kept) };
}

function isMapping(value: unknown): value is Readonly<Record<string, unknown>> {
  return typeof value === 'object' && value !== null && !Array.isArray(value);
}

function isTokenRisk(id: string): boolean {
  return TOKEN_RISKS.some((risk) => risk === id);
}

/** Rejects only the names that no token can have. `status` reports an entry whose token is not configured. */
export function checkAcceptedRisks(risks: AcceptedRisks, findings: Findings): void {
  for (const id of TOKEN_RISKS) {
    for (const name of Object.keys(risks[id] ?? {})) {
      findings.add([ACCEPTED_RISKS, id, name], nameFinding(name));
    }
  }
}

function nameFinding(name: string): FileFinding {
  if (itemName().safeParse(name).success) return undefined;
  if (/[*?]/.test(name)) {
    return `${quoteSource(name)} is a wildcard: accept the risk for each token by its name`;
  }
  return `${quoteSource(name)} cannot be the name of a token: use a name from \`tokens\``;
}

/** Replaces "unknown field" if the field is the ID of another alarm. */
export function explainUnacceptable(issue: SourceIssue): SourceIssue {
  const { file, line, column, path } = issue;
  const found = Object.entries(ALARM_KINDS).find(([id]) => path === `${ACCEPTED_RISKS}.${id}`);
  if (found === undefined) return issue;
  const [id, { severity }] = found;
  if (RISKS.includes(id)) return issue;
  const why =
    severity === 'info'
      ? 'it needs nobody, and fires no alert'
      : `it is a fault, so follow its remedy in ${commandName('status')}`;
  return {
    file,
    line,
    column,
    path,
    message: `${quoteSource(id)} cannot be accepted: ${why}`,
    expected: `one of ${RISKS.join(', ')}`,
  };
}
