/** Describes why a broker cannot write the cluster's state. Alarms and errors choose their advice by the cause. */

export type ObstacleCause =
  | 'database-unreachable'
  | 'replica-unwritable'
  | 'standby-away'
  | 'asynchronous-standby'
  /** A member may hold records that the database lacks. */
  | 'awaits-members'
  /** This broker's audit log refers to records that neither its replica nor the database has. */
  | 'behind-log'
  | 'peer-behind-log'
  | 'other-cluster'
  | 'pruned'
  | 'diverged'
  | 'invalid-record'
  /** A newer release wrote the next record. */
  | 'unknown-step'
  | 'duplicate-broker'
  | 'excluded'
  | 'starting'
  | 'stopping';

export interface Obstacle {
  readonly cause: ObstacleCause;
  /** What is wrong. It may name members and hosts, so only operators may see it. */
  readonly problem: string;
  /** What to do, if that depends on more than `cause`. */
  readonly remedy?: string;
  /** `problem`, followed by any advice. */
  readonly message: string;
  /** The member that an operator must act at, if that is not this broker. */
  readonly origin?: string;
  /** When it is expected to have ended by itself, in Unix milliseconds. */
  readonly untilMs?: number;
}

export function obstacleOf(cause: ObstacleCause, problem: string, advice?: string): Obstacle {
  return { cause, problem, message: advice === undefined ? problem : `${problem}: ${advice}` };
}
