/** Describes a kind of alarm. The tables in this folder list every kind, and docs/reference/alarms.md derives from them. */

/**
 * Worst first.
 * - `critical`: key use fails or soon will, a restriction may not hold, or a key, a credential, a member or the log may
 *   be compromised. A token that is merely out of service is not critical: `key-unusable` is, if no other can serve.
 * - `warning`: needs a person, but can wait until the next working day.
 * - `info`: needs nobody, because it ends by itself or states a choice that an operator made.
 */
export const SEVERITIES = ['critical', 'warning', 'info'] as const;
export type Severity = (typeof SEVERITIES)[number];

export interface AlarmKind {
  readonly severity: Severity;
  /** What the names in an alarm's `about` are, such as `tokens`. Absent if the alarm is about the broker itself. */
  readonly about?: string;
  /** One sentence for the reference page: when the alarm is raised. */
  readonly cause: string;
  /** One sentence for the reference page: what ends the alarm. */
  readonly ends: string;
  /** Marks a standing risk, which a setting can accept. A fault must never have this. */
  readonly isAcceptable?: true;
  /** It may show that a key, a credential, a member or the log is compromised, so it is never an effect. */
  readonly isCompromise?: true;
  /** As an effect, it still has steps that help while its cause lasts. */
  readonly hasOwnSteps?: true;
}

/** By ID. IDs are public: never rename or reuse one. */
export type AlarmKinds = Readonly<Record<string, AlarmKind>>;
