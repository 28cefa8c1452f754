/** Which firmware and module a version of a key was made on and used on, by what the log has of its tokens. */

import type { Entry } from '../../audit/entry/entry-format.ts';
import { type KeyVersion, originalObjects } from '../key-catalog.ts';

/** The log, asked newest first. */
interface LoggedGenerations {
  queryPage(
    filter: {
      readonly kind: 'software-generation';
      readonly limit: number;
      readonly before: number | undefined;
    },
    signal: AbortSignal,
  ): Promise<{
    readonly entries: readonly { readonly entry: Entry }[];
    /** Undefined: there are none before these. */
    readonly continueBefore: number | undefined;
  }>;
}

/** A token as a software generation has it. Empty text: not known. */
export interface TokenFacts {
  readonly serial: string;
  readonly firmware: string;
  /** SHA-256 of the PKCS#11 module, hex. */
  readonly module: string;
}

interface Saying extends TokenFacts {
  /** Leaf index of the software generation. */
  readonly generation: number;
  /** Milliseconds since the epoch. */
  readonly since: number;
}

const PAGE = 1000;

/**
 * What tokens have said of their firmware, from then until they said something else: every software generation has it, and
 * there is another one whenever a token comes back as another.
 */
export class FirmwareHistory {
  /** By serial, the newest first. */
  readonly #sayings: ReadonlyMap<string, readonly Saying[]>;

  private constructor(sayings: ReadonlyMap<string, readonly Saying[]>) {
    this.#sayings = sayings;
  }

  /** @throws what the log throws */
  static async read(log: LoggedGenerations, signal: AbortSignal): Promise<FirmwareHistory> {
    const generations: Entry[] = [];
    let before: number | undefined;
    do {
      const page = await log.queryPage({ kind: 'software-generation', limit: PAGE, before }, signal);
      generations.push(...page.entries.map(({ entry }) => entry));
      before = page.continueBefore;
    } while (before !== undefined);
    return FirmwareHistory.of(generations);
  }

  /** @param generations the newest first */
  static of(generations: readonly Entry[]): FirmwareHistory {
    const sayings = generations.flatMap((entry) =>
      tokensOf(entry).map((facts) => ({ ...facts, generation: entry.leaf, since: Date.parse(entry.time) })),
    );
    return new FirmwareHistory(Map.groupBy(sayings, ({ serial }) => serial));
  }

  /** By serial, the newest first. */
  get sayings(): ReadonlyMap<string, readonly Saying[]> {
    return this.#sayings;
  }

  /**
   * Of each of its tokens, for a key that is on several may be from any of them. Empty text: not known. So it is of a key that was
   * there before it was bound or imported.
   */
  bornOn(version: KeyVersion): readonly TokenFacts[] {
    if (version.provenance !== 'created' && version.provenance !== 'replicated') return [unknown('')];
    const at = Date.parse(version.createdAt);
    return originalObjects(version).map(
      ({ tokenSerial }) =>
        this.#sayings.get(tokenSerial)?.find(({ since }) => since <= at) ?? unknown(tokenSerial),
    );
  }

  /** The firmware of `bornOn`, each once. */
  madeOn(version: KeyVersion): readonly string[] {
    return [...new Set(this.bornOn(version).map(({ firmware }) => firmware))];
  }

  /** By the generation that an entry cites. A token that was away in that one has come back as the next one says. */
  usedOn(serial: string, generation: number): TokenFacts {
    return (
      this.#sayings.get(serial)?.findLast((saying) => saying.generation >= generation) ?? unknown(serial)
    );
  }

  /** What a version that is made now will have been born on. Undefined: the log does not know the token yet. */
  latest(serial: string): TokenFacts | undefined {
    return this.#sayings.get(serial)?.[0];
  }
}

function unknown(serial: string): TokenFacts {
  return { serial, firmware: '', module: '' };
}

function tokensOf({ detail }: Entry): readonly TokenFacts[] {
  const tokens = detail?.['tokens'];
  if (!Array.isArray(tokens)) return [];
  return tokens.flatMap((token: unknown) => {
    const { serial, firmware, module } = (token ?? {}) as Partial<Record<keyof TokenFacts, unknown>>;
    // One that was away has neither.
    return typeof serial === 'string' && typeof firmware === 'string'
      ? [{ serial, firmware, module: typeof module === 'string' ? module : '' }]
      : [];
  });
}
