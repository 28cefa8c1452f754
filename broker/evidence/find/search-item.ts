/** Describes one thing to look for in the audit log, such as a file, a signature or a digest. */

import type { StoredRow, StoredValue } from './reads/stored-value.ts';

/** One item to find. `input`, `output` and `artifact` hold values of the query dimensions with those names. */
export interface SearchItem {
  readonly name: string;
  /** If true, only a match on `output` counts, and `input` is the content that the signature claims to cover. */
  readonly isSignature: boolean;
  /** Why a miss proves nothing, such as an unknown format. */
  readonly doubt?: string | undefined;
  /** For a file: the `output` values of the signatures inside it, which say nothing about its content. */
  readonly embedded?: readonly string[];
  /** For a signature, JWT or certificate that is given as a file: the items that `--signature` would read from it. */
  readonly signatures?: readonly SearchItem[];
  /** Set if the file is one binary ciphertext or envelope. */
  readonly stored?: StoredValue;
  /** Set if the file has ciphertexts as text or records. */
  readonly rows?: readonly StoredRow[];
  /** The records that are not in `rows`, because their ciphertext is NULL. */
  readonly nulls?: number | undefined;
  /** The command that checks the content, if the item's signatures were taken out of a signed file. */
  readonly verifyWith?: string;
  readonly input: readonly string[];
  readonly output: readonly string[];
  readonly artifact: readonly string[];
}
