/*
 * A daemon that reloads its configuration on SIGHUP, and does not lose the reload when it crashes.
 *
 *     cc reload.c $(pkg-config --cflags --libs libsam) -Wl,-rpath,$(pkg-config --variable=libdir libsam) -o reload
 *     echo allow >reload.conf
 *     ./reload reload.conf &
 *
 * The configuration is a single word, "allow" or "deny". Each instance reads the file after sam_register. If the daemon
 * read it before that call, every restart would bring back the configuration with which the daemon was started.
 */
#include <corosync/sam.h>

#include <err.h>
#include <signal.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#define INTERVAL_MS 2000

struct config {
    bool is_loaded;
    bool allows_guests;
};

/* Replaces *config with the contents of the file, and stores it for the next instance. If the file is missing or
   invalid, *config stays as it is. */
static void load(const char *path, struct config *config)
{
    FILE *file = fopen(path, "re");
    char word[16] = "";

    if (file == NULL) {
        warn("%s", path);
        return;
    }
    int words = fscanf(file, "%15s", word);
    fclose(file);
    if (words != 1 || (strcmp(word, "allow") != 0 && strcmp(word, "deny") != 0)) {
        warnx("%s: expected \"allow\" or \"deny\"", path);
        return;
    }

    config->is_loaded = true;
    config->allows_guests = strcmp(word, "allow") == 0;
    if (sam_data_store(config, sizeof(*config)) != CS_OK)
        errx(EXIT_FAILURE, "cannot store the configuration");
}

int main(int argc, char **argv)
{
    const struct timespec heartbeat_period = { .tv_nsec = INTERVAL_MS / 4 * 1000000L };
    struct config config = { .is_loaded = false };
    unsigned int instance;
    sigset_t signals;

    if (argc != 2)
        errx(EXIT_FAILURE, "usage: reload FILE");
    setvbuf(stdout, NULL, _IOLBF, 0);
    sigemptyset(&signals);
    sigaddset(&signals, SIGHUP);
    sigaddset(&signals, SIGTERM);
    sigprocmask(SIG_BLOCK, &signals, NULL);
    setenv("SAM_START_TIMEOUT", "30s", 0);      /* a blocked SIGTERM cannot stop a start that hangs */

    if (sam_initialize(INTERVAL_MS, SAM_RECOVERY_POLICY_RESTART) != CS_OK || sam_warn_signal_set(SIGUSR1) != CS_OK ||
        sam_register(&instance) != CS_OK)
        errx(EXIT_FAILURE, "cannot be supervised");

    /* An exit before sam_start stops the service. If the file is invalid at a restart, the daemon therefore continues
       with the last valid configuration. Only the first instance has none. */
    if (sam_data_restore(&config, sizeof(config)) != CS_OK)
        errx(EXIT_FAILURE, "cannot restore the configuration");
    load(argv[1], &config);
    if (!config.is_loaded || sam_start() != CS_OK)
        return EXIT_FAILURE;
    printf("instance %u: %s guests\n", instance, config.allows_guests ? "allows" : "denies");

    while (sam_hc_send() == CS_OK) {
        int received = sigtimedwait(&signals, NULL, &heartbeat_period);

        if (received == SIGTERM)
            return sam_stop() == CS_OK ? EXIT_SUCCESS : EXIT_FAILURE;
        if (received == SIGHUP) {
            load(argv[1], &config);
            printf("reloaded: %s guests\n", config.allows_guests ? "allows" : "denies");
        }
    }
    errx(EXIT_FAILURE, "the supervisor has died");
}
