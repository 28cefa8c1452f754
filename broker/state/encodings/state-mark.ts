/**
 * Encodes a key version's `stateMark` as the zone of its `state_since`, instead of `Z`. Stored rows and journal
 * records have this form. Every later change of state clears the mark.
 */

/** How a version reached its state. Ask `isRolledBack`, `isResumed` or `isRetired`, which also check the state. */
export type StateMark = 'rolled-back' | 'resumed' | 'retired';

export interface StateTime {
  /** RFC 3339, or empty if unknown. */
  readonly stateSince: string;
  /** Lasts until the next change of state. */
  readonly stateMark?: StateMark | undefined;
}

const ZONES = {
  'rolled-back': '+00:00',
  resumed: '+00:00',
  retired: '-00:00',
} as const satisfies Record<StateMark, string>;

/** Returns a string unchanged, so that a call from the journal stores what its sender encoded. */
export function encodeStateTime(time: StateTime | string): string {
  if (typeof time === 'string') return time;
  const { stateSince, stateMark } = time;
  return stateMark === undefined ? stateSince : stateSince.replace('Z', ZONES[stateMark]);
}

export function decodeStateTime(state: string, column: string): StateTime {
  const stateMark = markOf(state, column);
  if (stateMark === undefined) return { stateSince: column };
  return { stateSince: column.replace(ZONES[stateMark], 'Z'), stateMark };
}

function markOf(state: string, column: string): StateMark | undefined {
  if (column.endsWith(ZONES.retired)) return 'retired';
  if (!column.endsWith(ZONES.resumed)) return undefined;
  return state === 'active' ? 'resumed' : 'rolled-back';
}

/** Encodes a version that a call passes whole. Returns an encoded one unchanged. */
export function encodeKeyVersion(version: { readonly name: string } & Partial<StateTime>): object {
  const { stateMark, ...fields } = version;
  const { stateSince } = fields;
  if (stateSince === undefined) return fields;
  return { ...fields, stateSince: encodeStateTime({ stateSince, stateMark }) };
}
