/** Names an input file in messages. */

export function inputName(file: string | undefined): string {
  return file === undefined || file === '-' ? 'standard input' : file;
}
