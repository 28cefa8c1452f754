/** Splits a line into plain and quoted words as a shell does, up to the first pipe, redirect or `&&`. */
export function words(line: string): readonly string[] {
  const [own] = line.replaceAll(/\$\([^)]*\)/g, 'X').split(/ (?:[|>]|>>) | &&$/);
  return [...own!.matchAll(/(?:'[^']*'|"[^"]*"|[^\s'"])+/g)].map(([word]) => word.replaceAll(/['"]/g, ''));
}
