/** Finds and fills the audience placeholders in the arguments of a command that prints a JWT. */

const PLACEHOLDER = /\{audience(_urlencoded)?\}/g;

export function takesAudience(command: readonly string[]): boolean {
  return command.some((word) => word.search(PLACEHOLDER) >= 0);
}

export function withAudience(command: readonly string[], audience: string): string[] {
  return command.map((word) =>
    word.replace(PLACEHOLDER, (_all, encoded?: string) =>
      encoded ? encodeURIComponent(audience) : audience,
    ),
  );
}
