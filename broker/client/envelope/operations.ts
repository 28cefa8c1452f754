/** Names the one operation that a rule must allow for each of the libraries' envelope calls. */

export const ENVELOPE_OPERATIONS = {
  seal: 'generate-data-key',
  open: 'decrypt',
  rewrap: 're-encrypt',
} as const;
