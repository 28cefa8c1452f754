/** Defines the content of the state directory's JSON files. Each schema accepts what any release has written. */

import { z } from 'zod';
import type { Remedy } from '../../base/remedy.ts';
import { type Alarm, alarm } from '../alarms/alarm.ts';
import { ALARM_KINDS, type AlarmId } from '../alarms/kinds/table.ts';
import { LOG_MARK } from '../log-mark.ts';

const STEPS = z.array(z.record(z.string(), z.union([z.string(), z.number()]))).min(1);
const MARK = z.object({
  key: z.string(),
  version: z.number(),
  call: z.enum(['sign', 'mac', 'encrypt', 'decrypt']),
  algorithm: z.string(),
  why: z.string(),
});
const ALARM = z
  .object({
    id: z.custom<AlarmId>((id) => Object.hasOwn(ALARM_KINDS, String(id))),
    about: z.array(z.string()),
    summary: z.string(),
    remedy: z.custom<Remedy>((steps) => STEPS.safeParse(steps).success),
    marks: z.array(MARK).optional(),
  })
  .transform(({ id, marks, ...facts }) => ({ ...alarm(id, facts), ...(marks && { marks }) }));
/** An alarm whose ID this build lacks. It is skipped, so that a rollback or an upgrade keeps the others. */
const UNKNOWN_ALARM = z.object({ id: z.string().refine((id) => !Object.hasOwn(ALARM_KINDS, id)) });
/** By source. */
export const ALARMS = z.record(
  z.string(),
  z.array(z.union([ALARM, UNKNOWN_ALARM])).transform((all) => all.filter((one) => 'summary' in one)),
);

/** Adds `warning` to each alarm, because release 0.9.0 requires it after a rollback. */
export function alarmsFileText(bySource: Readonly<Record<string, readonly Alarm[]>>): string {
  const sources = Object.entries(bySource).map(([source, alarms]) => [
    source,
    alarms.map((one) => ({ ...one, warning: one.summary })),
  ]);
  return JSON.stringify(Object.fromEntries(sources));
}

const SIGHTING = z.looseObject({
  notBefore: z.number(),
  notAfter: z.number(),
  /** Stored sightings may lack it. */
  keySha256: z.string().optional(),
  seenAt: z.number().exactOptional(),
});
/** By SPIFFE ID. */
export const CLIENT_CERTIFICATES = z.array(
  z.tuple([z.string(), SIGHTING.extend({ older: SIGHTING.optional() })]),
);

const milliseconds = z.int().nonnegative();
const SPAN = z.object({ startsAt: z.int(), endsAt: z.int() }).refine((one) => one.startsAt < one.endsAt);
export const CLOCK = z.object({
  seenAt: milliseconds,
  steadyAt: milliseconds.exactOptional(),
  unseenMs: milliseconds,
  unseenSpans: z.array(SPAN).optional(),
  stoppedSpans: z.array(SPAN).optional(),
  adoptedMs: milliseconds,
  pendingMs: milliseconds,
  outvotedByMs: z.int().optional(),
});

/** By the digest of the vote's signature. */
export const INTERRUPTED_VOTES = z.record(z.string(), z.union([z.number(), z.literal('pending')]));

/** `marks` is by origin. */
export const LOG_MARKS = z.object({ cluster: z.string(), marks: z.record(z.string(), LOG_MARK) });

export const PENDING_ENCRYPTIONS = z.array(
  z.object({ name: z.string(), version: z.int(), count: z.int().positive() }),
);

export const PIN_DATE = z.object({
  serial: z.string(),
  role: z.string(),
  /** No change of the PIN is recorded after this time. The limit is the year 10000, which RFC 3339 cannot write. */
  since: milliseconds.lt(Date.UTC(10_000, 0)),
  basis: z.enum(['first-use', 'changed', 'declared']),
  /** Orders the changes of one PIN. It is when the change was recorded, unless an earlier one has more. 0 for a first use. */
  revision: milliseconds,
});
/** `examined` has, by serial, the last revision of its `PinRow` that the dates account for. */
export const PIN_DATES = z.object({
  dates: z.array(PIN_DATE),
  examined: z.array(z.tuple([z.string(), z.int()])),
});

/** A `PinRow`. Stored notices may lack `written`. */
export const PIN_NOTICE = z.object({
  serial: z.string(),
  number: z.number(),
  isHeld: z.boolean(),
  step: z.string(),
  old: z.string(),
  next: z.string(),
  written: z.string().optional(),
});

export const RECOVERY_HOLD = z.object({
  isOn: z.boolean(),
  /** Every policy that was active before the recovery. The list outlasts the hold, because a new log lacks them. */
  earlier: z.array(z.string()),
  /** Set if the recovery could not make the latest policy active. `active` is empty if none is. */
  fallback: z.object({ active: z.string(), latest: z.string() }).optional(),
  /** The hash of a file that an operator has decided against, and that the broker cannot overwrite. */
  dismissed: z.string().optional(),
  /** The policies that the API has replaced, or that the file has had, since the file last had the active one. */
  replaced: z.array(z.string()).optional(),
  /** Set if an activation began the hold, and no recovery. Then only `dismissed` and `replaced` are held. */
  isByActivation: z.boolean().optional(),
});

/** Oldest first. */
export const PROPOSALS = z.array(z.object({ hash: z.string(), base: z.string(), by: z.string() }));

/** `since` is by origin. */
export const RELEASE_SKEW = z.object({
  release: z.string(),
  since: z.array(z.tuple([z.string(), z.number()])),
});

export const RENEWAL_LIFETIMES = z.array(z.object({ since: z.number(), lifetimeMs: z.number().positive() }));

export const UNFINISHED_OBJECTS = z.array(
  z.looseObject({
    key: z.string(),
    version: z.number(),
    ckaId: z.string(),
    /** See `ownershipLabel`. */
    label: z.string().optional(),
    kind: z.enum(['private', 'secret']),
    serial: z.string(),
    /** `ObjectClaims.losses`, if a member saw the creation fail and so never added the object to the catalog. */
    lossesAtFailure: z.string().optional(),
  }),
);

export const MAX_WORKER_NUMBER = 999;
export const WORKER_USERS = z.array(
  z.object({
    name: z.string(),
    device: z.string(),
    /** Counts from the first worker's user id, so that it follows `isolation.uid_base`. */
    number: z.int().min(0).max(MAX_WORKER_NUMBER),
  }),
);
