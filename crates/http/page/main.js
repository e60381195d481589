// Shows a running cluster, or a recording if the server has one.

import { AccessError, POLL_MS, requestJson } from "./api.js";
import { showFailure, watchCluster } from "./live.js";
import { playRecording } from "./player.js";

function start() {
  requestJson("view").then(
    (view) => (view.recording ? playRecording() : watchCluster(view)),
    (error) => {
      showFailure(error);
      if (!(error instanceof AccessError)) setTimeout(start, POLL_MS);
    },
  );
}

start();
