/** The zone that the DNSSEC journey signs, and readers of its signed form. */

export const ZONE =
  '$ORIGIN example.org.\n@ 1 IN SOA ns admin 1 60 60 60 1\n@ 1 IN NS ns\nns 1 IN A 192.0.2.1\n';

/** Returns the fields of each record of a type. */
export function records(zone: string, type: string): string[][] {
  return zone
    .split('\n')
    .map((line) => line.split(/\s+/))
    .filter((fields) => fields[3] === type);
}

/** Returns the key tags of the signatures over the SOA record. */
export function signersOf(zone: string) {
  return records(zone, 'RRSIG')
    .filter((fields) => fields[4] === 'SOA')
    .map((fields) => fields[10]);
}
