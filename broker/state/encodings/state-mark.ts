/**
 * Encodes a key version's `stateMark` as the zone of its `state_since`, instead of `Z`. Stored rows and journal
 * records have this form. Every later change of state clears the mark, except the suspension of a deactivated version.
 * Only `deactivated` is stored in the state's name.
 */

/** How a version reached its state. Ask a predicate such as `isRolledBack`, which also checks the state. */
export type StateMark = 'rolled-back' | 'resumed' | 'retired' | 'deactivated';

export interface StateTime {
  /** RFC 3339, or empty if unknown. */
  readonly stateSince: string;
  readonly stateMark?: StateMark | undefined;
}

const ZONES = {
  'rolled-back': '+00:00',
  resumed: '+00:00',
  retired: '-00:00',
  deactivated: 'Z',
} as const satisfies Record<StateMark, string>;

/**
 * The stored state of a version that was suspended while it was deactivated. A build that does not know this state
 * cannot resume the version, whereas it would make a `suspended` one active.
 */
export const SUSPENDED_DEACTIVATED = 'suspended-deactivated';

export function encodeState({ state, stateMark }: { state: string } & Pick<StateTime, 'stateMark'>): string {
  return state === 'suspended' && stateMark !== undefined ? SUSPENDED_DEACTIVATED : state;
}

export function decodeState(stored: string, since: string): { readonly state: string } & StateTime {
  if (stored !== SUSPENDED_DEACTIVATED) return { state: stored, ...decodeStateTime(stored, since) };
  return { state: 'suspended', stateMark: 'deactivated', ...decodeStateTime(stored, since) };
}

/** Returns a string unchanged, so that a call from the journal stores what its sender encoded. */
export function encodeStateTime(time: StateTime | string): string {
  if (typeof time === 'string') return time;
  const { stateSince, stateMark } = time;
  return stateMark === undefined ? stateSince : stateSince.replace('Z', ZONES[stateMark]);
}

function decodeStateTime(state: string, column: string): StateTime {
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
