/** Decides the text form in which each record is printed. */

import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import {
  type Base64Form,
  type Column,
  encodeColumn,
  type Form,
} from '../../../common/records/record-encodings.ts';

/** These limit the memory for records that wait while later ones are read. */
const MAX_HELD_RECORDS = 1000;
const MAX_HELD_BYTES = 64 * 1024 * 1024;

/** A base64 value may fit both alphabets, or need no padding. It then gets the form on which the other records agree. */
export class RecordForms {
  readonly #chosen: Form | undefined;
  readonly #alphabets = new Set<Base64Form['alphabet']>();
  readonly #paddings = new Set<Base64Form['isPadded']>();
  /** Set once a result has needed the padding that no record shows. Later records then cost no request. */
  #needsPadding = false;

  /** @param chosen replaces the form of every record */
  constructor(chosen: Form | undefined) {
    this.#chosen = chosen;
  }

  /** Yields the records in order, each with the form for its result. */
  async *complete<T extends { readonly stored?: Column | undefined }>(
    records: AsyncIterable<T>,
  ): AsyncGenerator<T> {
    const held: T[] = [];
    let heldBytes = 0;
    for await (const record of records) {
      held.push(record);
      heldBytes += record.stored?.bytes.length ?? 0;
      this.#observe(record.stored?.form);
      const hasRoom = held.length < MAX_HELD_RECORDS && heldBytes < MAX_HELD_BYTES;
      if (hasRoom && isOpen(this.#chosen ?? held[0]?.stored?.form)) continue;
      yield* held.splice(0).map((each) => this.#completed(each));
      heldBytes = 0;
    }
    yield* held.map((each) => this.#completed(each));
  }

  /** Call it before the request, after which `keys outstanding` omits the record. @throws CliError */
  assertWritable(form: Form): void {
    if (form.kind !== 'base64') return;
    if (form.alphabet === undefined) throw unknownForm('is base64 or base64url');
    if (form.isPadded === undefined && this.#needsPadding) throw unknownForm('is padded');
  }

  /** @throws CliError */
  encode(bytes: Uint8Array, form: Form, keyVersion: number): string {
    const text = encodeColumn(bytes, form, keyVersion);
    if (text !== undefined) return text;
    this.#needsPadding = true;
    throw unknownForm('is padded');
  }

  #observe(form: Form | undefined): void {
    if (form?.kind !== 'base64') return;
    if (form.alphabet !== undefined) this.#alphabets.add(form.alphabet);
    if (form.isPadded !== undefined) this.#paddings.add(form.isPadded);
  }

  #completed<T extends { readonly stored?: Column | undefined }>(record: T): T {
    const { stored } = record;
    if (stored === undefined) return record;
    return { ...record, stored: { ...stored, form: this.#chosen ?? this.#inferred(stored.form) } };
  }

  #inferred(form: Form): Form {
    if (form.kind !== 'base64') return form;
    const alphabet = form.alphabet ?? onlyMember(this.#alphabets);
    return { kind: 'base64', alphabet, isPadded: form.isPadded ?? this.#usualPadding(alphabet) };
  }

  /** Values of one length may never show it. Standard base64 is then padded, but base64url is common in both forms. */
  #usualPadding(alphabet: Base64Form['alphabet']): boolean | undefined {
    if (alphabet === 'base64' && this.#paddings.size === 0) return true;
    return onlyMember(this.#paddings);
  }
}

function isOpen(form: Form | undefined): boolean {
  if (form?.kind !== 'base64') return false;
  return form.alphabet === undefined || form.isPadded === undefined;
}

function onlyMember<T>(values: ReadonlySet<T>): T | undefined {
  return values.size === 1 ? values.values().next().value : undefined;
}

function unknownForm(question: string): CliError {
  return new CliError(EXIT.failed, `neither this record nor the others show whether it ${question}`, {
    advice:
      'add --output-encoding with the form that your application reads: base64, base64-unpadded, base64url or base64url-padded',
  });
}
