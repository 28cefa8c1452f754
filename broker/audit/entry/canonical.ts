/**
 * Serializes canonical JSON (RFC 8785). Tests check that the faster writer in entry-format.ts agrees.
 * @throws TypeError for undefined in an array, a non-finite number or a lone surrogate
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
      // sort() compares UTF-16 code units by default, as section 3.2.3 requires.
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
