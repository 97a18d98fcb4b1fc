/** Runs server code as Vite's frameworks do. With `INLINE`, Vite evaluates the package again after a reload. */
const HANDLER = `${import.meta.dirname}/../conformance/server.js`;

const application = {
  name: 'application',
  configureServer({ middlewares, environments }) {
    middlewares.use((request, response) => {
      void environments.ssr.runner
        .import(HANDLER)
        .then(({ respond }) => respond(request.method))
        .catch(({ stack }) => JSON.stringify({ stack }))
        .then((body) => response.end(body));
    });
  },
};

export default { plugins: [application], ssr: { noExternal: process.env.INLINE ? ['kvorum'] : [] } };
