/** Next.js asks npm's registry for newer releases, which a test must not do. */
globalThis.fetch = async () => {
  throw new Error('this test has no network');
};
