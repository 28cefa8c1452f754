/** Describes how the broker's systemd unit sees and names paths. */

/** Paths that `ProtectHome=` and `PrivateTmp=` hide from the service. */
export const HIDDEN: RegExp = /^\/(home|root|run\/user|tmp|var\/tmp)(\/|$)/;

/** Quotes a word for a setting such as `ReadWritePaths=`. */
export function unitWord(word: string): string {
  if (/^[\w/.+@-]+$/.test(word)) return word;
  return `"${word.replaceAll(/["\\]/g, '\\$&').replaceAll('%', '%%')}"`;
}
