/** Shortens a long list of names for an alarm's summary. */

const MAX_LISTED = 16;

export function listed(all: readonly string[]): string {
  const rest = all.length - MAX_LISTED;
  return rest <= 0 ? all.join(', ') : `${all.slice(0, MAX_LISTED).join(', ')} and ${rest} more`;
}
