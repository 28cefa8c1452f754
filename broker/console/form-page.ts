/** Shows a form again with what was typed, and each message beside its field. */

import { notice } from '../evidence/document/builders.ts';
import type { Document, Form, Inline } from '../evidence/document/document.ts';
import type { NamedView } from './name-fields.ts';

type Field = Form['fields'][number];

interface FieldError {
  /** Undefined if the error names no parameter. */
  readonly parameter?: string | undefined;
  readonly value?: string | undefined;
  readonly text: Inline;
}

export function formPage(
  { title, form, field }: Pick<NamedView, 'title' | 'form' | 'field'>,
  params: URLSearchParams,
  errors: readonly FieldError[],
): Document {
  const { fields, ...rest } = form(params);
  const fieldOf = ({ parameter, value }: FieldError): Field | undefined =>
    fields.find(
      (one) => one.name === (field ?? parameter) && (one.input !== 'hidden' || one.value === value),
    );
  const byField = Map.groupBy(errors, fieldOf);
  const marked = fields.map((one) => withErrors(one, byField.get(one)));
  const others = (byField.get(undefined) ?? []).map(({ text }) => notice('bad', text));
  return { title, gaps: [], sections: [{ blocks: [...others, { ...rest, fields: marked }] }] };
}

/** Shows every hidden condition too, because this page has no other way to correct or remove one. */
function withErrors(field: Field, errors: readonly FieldError[] = []): Field {
  const isShown = field.input === 'hidden' && field.value !== '' && field.name !== 'period';
  return {
    ...field,
    ...(isShown && { input: 'text', label: field.label.replace(/^./, (first) => first.toUpperCase()) }),
    error: errors.length === 0 ? undefined : errors.map(({ text }, i) => [i > 0 ? ' ' : '', text]),
  };
}
