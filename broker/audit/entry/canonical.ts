/**
 * Canonical JSON (RFC 8785). Entries are written in this form by entry-format.ts, their free-form fields by this,
 * and tests hold the one against the other.
 *
 * @throws TypeError for what JSON or RFC 8785 cannot express: undefined in a list, a non-finite number, a lone surrogate
 */
export function canonicalize(value: unknown): string {
  switch (typeof value) {
    case 'string':
      if (!value.isWellFormed()) throw new TypeError('a lone surrogate has no canonical form');
      return JSON.stringify(value);
    case 'number':
      if (!Number.isFinite(value)) throw new TypeError('a number that is not finite has no canonical form');
      return JSON.stringify(value);
    case 'boolean':
      return value ? 'true' : 'false';
    case 'object': {
      if (value === null) return 'null';
      if (Array.isArray(value)) return `[${value.map(canonicalize).join(',')}]`;
      // The default order of sort() is that of UTF-16 code units, as section 3.2.3 asks.
      let members = '';
      for (const name of Object.keys(value).sort()) {
        const member = (value as Readonly<Record<string, unknown>>)[name];
        if (member !== undefined)
          members += `${members === '' ? '' : ','}${canonicalize(name)}:${canonicalize(member)}`;
      }
      return `{${members}}`;
    }
    default:
      throw new TypeError(`a ${typeof value} has no canonical form`);
  }
}
