/** Words the steps of a remedy, for `status`, the console, reports and the operational log. */

/** A `Step`, or a `RemedyStep` of admin.proto, whose unset fields are empty. */
interface AnyStep {
  readonly command?: string;
  readonly setting?: string;
  readonly untilMs?: number;
  readonly page?: string;
  readonly when?: string;
  readonly note?: string;
}

const POLICY_PREFIX = 'policy:';

/** Returns one line, which the caller must escape. */
export function stepText(step: AnyStep): string {
  const { setting, note } = step;
  // A setting's note says what to do with it, so it follows the name.
  const parts = setting ? [clauses(step, editOf(setting)), note] : [stepPurpose(step), actionOf(step)];
  return parts.filter(Boolean).join(': ');
}

/** Returns the condition and the note, which precede the action. Empty if the step has neither. */
export function stepPurpose(step: AnyStep): string {
  return clauses(step, step.note);
}

function clauses({ when }: AnyStep, main: string | undefined): string {
  return [when && `if ${when}`, main].filter(Boolean).join(', ');
}

function editOf(setting: string): string {
  if (!setting.startsWith(POLICY_PREFIX)) return `edit \`${setting}\` in lastmile.yaml`;
  return `edit \`${setting.slice(POLICY_PREFIX.length)}\` in the policy`;
}

function actionOf({ command, untilMs, page }: AnyStep): string {
  if (command) return `run \`${command}\``;
  if (untilMs) return `wait until ${new Date(untilMs).toJSON()} at the latest`;
  if (page) return `see ${page}`;
  // A later release may add a kind of step.
  return '';
}

/** Returns the metadata that gives an operator's error its `next:` line. It has names, so it must not reach a workload. */
export function remedyMetadata(steps: readonly AnyStep[]): Record<string, string> {
  return steps.length === 0 ? {} : { remedy: steps.map(stepText).join('; ') };
}
