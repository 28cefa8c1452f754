/**
 * Says why a rotation, a destruction or a retirement cannot continue. A cluster's leader sends only these facts to the
 * members, and each member builds the remedy itself, so no broker chooses the commands that another advises.
 */

import { z } from 'zod';
import { lastmile } from '../../base/command-hint.ts';
import { Failure } from '../../common/errors/failure.ts';
import { CLOCK_SLACK_MS, type ScheduleClock } from '../../common/schedule-clock.ts';
import type { Cause } from '../../proto/causes.ts';
import type { Reason } from '../../proto/reasons.ts';

/** It becomes an argument of a command, so it must not look like an option. */
const name = z.string().regex(/^[^-]/);
const version = z.int().nonnegative();
/** The range of `Date`. */
const untilMs = z.number().min(0).max(8e15);

/** `id` is the alarm's ID, and `fact` describes the cause without advice. */
function variant<const Id extends string, Shape extends z.ZodRawShape>(ids: readonly Id[], shape: Shape) {
  return z.object({ id: z.literal(ids), fact: z.string(), ...shape });
}

export const BLOCKER = z.discriminatedUnion('id', [
  variant(['key-change-frozen'], { kind: z.enum(['key', 'token']), name }),
  variant(['key-change-token-draining', 'rotation-replica-replaced'], { token: name }),
  variant(['key-change-token-down'], { token: name.optional() }),
  variant(['key-change-token-missing'], { serial: name }),
  variant(['key-change-postponed'], { untilMs, leader: name.optional() }),
  variant(['key-change-awaits-member', 'key-change-awaits-final-log'], { origin: name }),
  variant(['rotation-paused'], { isKeyPaused: z.boolean(), pausedPlan: name.optional() }),
  variant(['rotation-awaits-clients', 'rotation-awaits-signers'], {
    version,
    untilMs,
    goesOn: z.boolean().optional(),
  }),
  variant(['rotation-awaits-confirmation', 'rotation-needs-confirmation'], {
    version,
    untilMs,
    needs: z.enum(['certificate', 'distribution']),
  }),
  variant(['rotation-postponed-by-restore'], { untilMs }),
  variant(
    [
      'rotation-needs-approval',
      'rotation-refused-by-clients',
      'rotation-version-suspended',
      'rotation-version-unsuitable',
    ],
    { version },
  ),
  variant(['destruction-has-gaps', 'destruction-loses-data', 'destruction-still-read'], {
    /** What a new destruction would have to accept, beyond what the blocked one does. */
    loss: z.object({
      abandoned: z.int().exactOptional(),
      despiteGaps: z.boolean().exactOptional(),
      despiteReads: z.boolean().exactOptional(),
      acceptReads: z.boolean().exactOptional(),
    }),
  }),
  variant(
    [
      'key-change-clock-uncertain',
      'key-change-awaits-cluster',
      'key-change-blocked',
      'rotation-stopped',
      'rotation-needs-issuer-certificate',
      'rotation-refused-by-policy',
      'rotation-version-lost',
      'rotation-key-out-of-use',
      'rotation-token-affected',
      'rotation-held-by-unknown-version',
      'rotation-overdue',
      'retirement-needs-approval',
      'schedule-future-dated',
      'schedule-stalled',
    ],
    {},
  ),
]);

export type Blocker = z.infer<typeof BLOCKER> & {
  /** Follows `fact` in a message, and starts with its own punctuation. An alarm has a remedy instead. */
  readonly advice?: string | undefined;
  /** The leader that has reported it, if that is another member. */
  readonly reportedBy?: string;
};

/** Returns the text for a `problem` field or an error, or '' if nothing blocks. */
export function problemText(blocker: Blocker | undefined): string {
  return blocker === undefined ? '' : `${blocker.fact}${blocker.advice ?? ''}`;
}

/** The cause that the caller of a blocked request gets. */
const PUBLIC_CAUSES: Readonly<Record<Blocker['id'], Cause | undefined>> = {
  'key-change-frozen': 'frozen',
  'key-change-token-draining': 'token-state',
  'key-change-token-down': 'token-state',
  'key-change-token-missing': 'token-state',
  'rotation-token-affected': 'token-state',
  'rotation-replica-replaced': 'object-unsuitable',
  'key-change-postponed': 'clock-uncertain',
  'key-change-clock-uncertain': 'clock-uncertain',
  'schedule-future-dated': 'clock-uncertain',
  'key-change-awaits-member': 'member-silent',
  'key-change-awaits-final-log': 'data-at-risk',
  'destruction-has-gaps': 'data-at-risk',
  'destruction-loses-data': 'data-at-risk',
  'destruction-still-read': 'data-at-risk',
  'rotation-paused': 'rotation-waiting',
  'rotation-awaits-clients': 'rotation-waiting',
  'rotation-awaits-signers': 'rotation-waiting',
  'rotation-awaits-confirmation': 'rotation-waiting',
  'rotation-needs-confirmation': 'rotation-waiting',
  'rotation-postponed-by-restore': 'rotation-waiting',
  'rotation-needs-approval': 'rotation-waiting',
  'rotation-refused-by-clients': 'rotation-waiting',
  'rotation-stopped': 'rotation-waiting',
  'rotation-needs-issuer-certificate': 'rotation-waiting',
  'rotation-version-suspended': 'key-state',
  'rotation-version-unsuitable': 'key-state',
  'rotation-version-lost': 'key-state',
  'rotation-key-out-of-use': 'key-state',
  'rotation-held-by-unknown-version': 'key-state',
  'rotation-refused-by-policy': 'setting-conflict',
  'retirement-needs-approval': 'approval-terms',
  // These only describe another error, or a delay.
  'key-change-awaits-cluster': undefined,
  'key-change-blocked': undefined,
  'rotation-overdue': undefined,
  'schedule-stalled': undefined,
};

export class Blocked extends Failure {
  readonly blocker: Blocker;

  constructor(blocker: Blocker, reason: Reason = 'CONFLICT') {
    super(reason, problemText(blocker), { because: PUBLIC_CAUSES[blocker.id] });
    this.blocker = blocker;
  }
}

/** @param fact what operators may see of an error that names no blocker */
export function blockerOf(error: unknown, fact: string): Blocker {
  if (error instanceof Blocked) return error.blocker;
  const reason = error instanceof Failure ? error.reason : undefined;
  if (reason === 'STATE_UNAVAILABLE') return { id: 'key-change-awaits-cluster', fact };
  if (reason === 'TOKEN_UNREACHABLE') return { id: 'key-change-token-down', fact };
  return { id: 'key-change-blocked', fact };
}

export function frozenBlocker(kind: 'key' | 'token', subject: string): Blocker {
  return { id: 'key-change-frozen', fact: `${kind} ${subject} is frozen`, kind, name: subject };
}

/** Describes a token that does not serve. */
export function tokenBlocker(token: { readonly name: string; readonly state: string }): Blocker {
  const facts = { fact: `token ${token.name} is ${token.state}`, token: token.name };
  if (token.state === 'draining') return { id: 'key-change-token-draining', ...facts };
  return { id: 'key-change-token-down', ...facts };
}

export const UNCERTAIN_CLOCK: Blocker = { id: 'key-change-clock-uncertain', fact: 'the clock is uncertain' };

/** Explains why work that is due at `dueAt` has `leftMs` to wait. Returns undefined if that is on time. */
export function clockBlocker(
  dueAt: number,
  leftMs: number,
  clock: Pick<ScheduleClock, 'now'>,
): Blocker | undefined {
  if (!Number.isFinite(leftMs)) return UNCERTAIN_CLOCK;
  const exact = clock.now() + leftMs;
  if (leftMs <= 0 || exact <= dueAt + CLOCK_SLACK_MS) return undefined;
  // Whole minutes keep the text stable, so that it is logged once.
  const minute = Math.ceil(exact / 60_000) * 60_000;
  return {
    id: 'key-change-postponed',
    untilMs: minute,
    fact: `postponed until ${new Date(minute).toISOString()}, because the broker has not seen that much time pass`,
    advice: `; if the date is right, run ${lastmile`clock accept --reason '…'`}`,
  };
}
