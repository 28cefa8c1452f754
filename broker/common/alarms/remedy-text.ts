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
  return [stepPurpose(step), actionOf(step)].filter((part) => part !== '').join(': ');
}

/** Returns the condition and the note, which precede the action. Empty if the step has neither. */
export function stepPurpose({ when, note }: AnyStep): string {
  return [when && `if ${when}`, note].filter(Boolean).join(', ');
}

function actionOf({ command, setting, untilMs, page }: AnyStep): string {
  if (command) return `run \`${command}\``;
  if (setting?.startsWith(POLICY_PREFIX))
    return `edit \`${setting.slice(POLICY_PREFIX.length)}\` in the policy`;
  if (setting) return `edit \`${setting}\` in lastmile.yaml`;
  if (untilMs) return `wait until ${new Date(untilMs).toJSON()} at the latest`;
  if (page) return `see ${page}`;
  // A later release may add a kind of step.
  return '';
}
