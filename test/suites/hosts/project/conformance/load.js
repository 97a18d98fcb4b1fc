/** Imports every entry point, and Keyv. */
export async function load() {
  return [
    await import('kvorum'),
    await import('kvorum/client'),
    await import('kvorum/keyv'),
    await import('keyv'),
  ];
}
