// Usage: driver SETTINGS DICTIONARY. Sends each line of its input, such as 35=D|11=a|, and prints what happens.
#include <algorithm>
#include <iostream>
#include <quickfix/Application.h>
#include <quickfix/FileStore.h>
#include <quickfix/Session.h>
#include <quickfix/SocketInitiator.h>

struct Driver : FIX::NullApplication {
    void print(const char* what, const FIX::Message& message) {
        std::string text = message.toString();
        std::replace(text.begin(), text.end(), '\1', '|');
        std::cout << what + text + "\n" << std::flush;
    }
    void onLogon(const FIX::SessionID&) override { std::cout << "logon|\n" << std::flush; }
    void toAdmin(FIX::Message& message, const FIX::SessionID&) override { print("sent|", message); }
    void fromApp(const FIX::Message& message, const FIX::SessionID&) throw() override { print("got|", message); }
};

int main(int, char** arguments) {
    FIX::SessionSettings settings(arguments[1]);
    FIX::DataDictionary dictionary(arguments[2]);
    FIX::FileStoreFactory store(settings);
    Driver driver;
    FIX::SocketInitiator initiator(driver, store, settings);
    initiator.start();
    for (std::string line; std::getline(std::cin, line);) {
        line = "8=FIX.4.4|9=0|" + line + "10=000|";
        std::replace(line.begin(), line.end(), '|', '\1');
        FIX::Message message(line, dictionary, false);
        FIX::Session::sendToTarget(message, *settings.getSessions().begin());
    }
    initiator.stop();
}
