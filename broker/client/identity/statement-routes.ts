/** Maintains a credential for each group of statements, when they do not all fit into one. */

import type { Connection, Routes } from '../transport/connection.ts';
import type { IdentityOptions } from '../transport/identity-options.ts';
import type { SvidClocks } from '../transport/svid.ts';
import { Attester } from './attester.ts';
import { artefactOf, type StatementGroup, type Statements } from './statements.ts';

export class StatementRoutes extends Attester {
  readonly #bySubject = new Map<string | undefined, Attester>();

  constructor(
    connection: Connection,
    options: IdentityOptions,
    clocks: Partial<SvidClocks>,
    statements?: Statements,
  ) {
    super(connection, options, clocks, statements?.common);
    const attesters = new Map<StatementGroup, Attester>();
    for (const [subject, group] of statements?.bySubject ?? []) {
      if (!attesters.has(group)) attesters.set(group, new Attester(connection, options, clocks, group));
      this.#bySubject.set(subject, attesters.get(group)!);
    }
  }

  forRequest(request: object): Routes | undefined {
    return this.#bySubject.size === 0 ? undefined : this.#bySubject.get(artefactOf({ ...request }));
  }

  override close(): void {
    for (const attester of this.#bySubject.values()) attester.close();
    super.close();
  }
}
