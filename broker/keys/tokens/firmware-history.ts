/** Uses the audit log to find the firmware and module on which a key version was created and used. */

import { vendorFirmware } from '../../../hsm-adapters/firmware.ts';
import type { Entry } from '../../audit/entry/entry-format.ts';
import { type KeyVersion, originalObjects } from '../key-catalog.ts';

/** Reads the audit log, newest entry first. */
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
    readonly continueBefore: number | undefined;
  }>;
}

/** A token's entry in a runtime manifest. An empty string means unknown. */
export interface TokenFacts {
  readonly serial: string;
  readonly model?: string | undefined;
  readonly firmware: string;
  /** SHA-256 of the PKCS#11 module, hex. */
  readonly module: string;
}

interface FirmwareRecord extends TokenFacts {
  /** The runtime manifest's leaf index. */
  readonly generation: number;
  /** Unix milliseconds. */
  readonly since: number;
}

const PAGE = 1000;

/** Every runtime manifest records the tokens' firmware, and a new one is written when a token comes back changed. */
export class FirmwareHistory {
  /** Keyed by serial, newest first. */
  readonly #records: ReadonlyMap<string, readonly FirmwareRecord[]>;

  private constructor(sayings: ReadonlyMap<string, readonly FirmwareRecord[]>) {
    this.#records = sayings;
  }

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

  /** @param generations runtime manifest entries, newest first */
  static of(generations: readonly Entry[]): FirmwareHistory {
    const sayings = generations.flatMap((entry) =>
      tokensOf(entry).map((facts) => ({ ...facts, generation: entry.leaf, since: Date.parse(entry.time) })),
    );
    return new FirmwareHistory(Map.groupBy(sayings, ({ serial }) => serial));
  }

  /** Keyed by serial, newest first. */
  get sayings(): ReadonlyMap<string, readonly FirmwareRecord[]> {
    return this.#records;
  }

  /** Covers every original token, since any may have generated the key. Unknown for a bound or imported key. */
  bornOn(version: KeyVersion): readonly TokenFacts[] {
    if (version.provenance !== 'created' && version.provenance !== 'replicated') return [unknown('')];
    const at = Date.parse(version.createdAt);
    return originalObjects(version).map(
      ({ tokenSerial }) =>
        this.#records.get(tokenSerial)?.find(({ since }) => since <= at) ?? unknown(tokenSerial),
    );
  }

  /** Returns the distinct firmware versions of `bornOn`. */
  madeOn(version: KeyVersion): readonly string[] {
    return [...new Set(this.bornOn(version).map(({ firmware }) => firmware))];
  }

  /** If the token was offline in the runtime manifest `generation`, uses the next manifest that has it. */
  usedOn(serial: string, generation: number): TokenFacts {
    return (
      this.#records.get(serial)?.findLast((saying) => saying.generation >= generation) ?? unknown(serial)
    );
  }

  /** Returns the facts that a version created now would have. Undefined if the log does not know the token yet. */
  latest(serial: string): TokenFacts | undefined {
    return this.#records.get(serial)?.[0];
  }
}

function unknown(serial: string): TokenFacts {
  return { serial, firmware: '', module: '' };
}

function tokensOf({ detail }: Entry): readonly TokenFacts[] {
  const tokens = detail?.['tokens'];
  if (!Array.isArray(tokens)) return [];
  return tokens.flatMap((token: unknown) => {
    const { serial, model, firmware, module } = (token ?? {}) as Partial<Record<keyof TokenFacts, unknown>>;
    // An offline token has no serial or firmware.
    if (typeof serial !== 'string' || typeof firmware !== 'string') return [];
    const device = { serial, firmware, model: typeof model === 'string' ? model : undefined };
    return [
      { ...device, firmware: vendorFirmware(device), module: typeof module === 'string' ? module : '' },
    ];
  });
}
