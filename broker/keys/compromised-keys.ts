/** Indexes compromised public keys, because a key pair that is compromised under one name is so under all. */

interface Replica {
  readonly publicKey: Uint8Array;
}

export class CompromisedKeys {
  readonly #since = new Map<string, string>();

  /** Takes a version's replicas and its `compromisedAt`, which is empty unless it is compromised. */
  note(replicas: readonly Replica[], compromisedAt: string): void {
    if (compromisedAt === '') return;
    for (const { publicKey } of replicas) {
      if (publicKey.length > 0) this.#since.set(idOf(publicKey), compromisedAt);
    }
  }

  /** Returns when the key was reported compromised (RFC 3339), if it was. Destruction does not end that. */
  since(spki: Uint8Array): string | undefined {
    return this.#since.size === 0 ? undefined : this.#since.get(idOf(spki));
  }

  hasAny(replicas: readonly Replica[]): boolean {
    return replicas.some(({ publicKey }) => this.since(publicKey) !== undefined);
  }

  clear(): void {
    this.#since.clear();
  }
}

function idOf(spki: Uint8Array): string {
  return Buffer.from(spki).toString('latin1');
}
