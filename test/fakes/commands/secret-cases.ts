/** The values that people write in place of a secret's path. The Go, Java and Python libraries test the same ones. */

import { readFileSync } from 'node:fs';

type Case = Readonly<Record<'what' | 'value' | 'secret', string>>;

const cases = JSON.parse(
  readFileSync(new URL('../../../deploy/clients/secret-paths.json', import.meta.url), 'utf8'),
);

export const ORDINARY_PATHS: readonly string[] = cases.paths;
/** Keys, tokens and documents, which cannot be mistaken for a name. */
export const SECRET_CONTENT: readonly Case[] = cases.content;
export const SECRETS: readonly Case[] = [...cases.content, ...cases.words];
